package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// options of a run.
type options struct {
	rows      string
	pairs     int
	seconds   time.Duration
	warmUp    time.Duration
	try       time.Duration
	dir       string
	pegasus   string
	against   string
	earlier   string // the program that against names
	record    bool
	resume    bool
	port      int
	figures   string
	page      string
	failovers int
	links     linkOptions
	lake      lakeOptions
	ycsb      ycsbOptions
	cold      coldOptions
	coldYCSB  coldYCSBOptions
	expiry    ttlOptions
	stdout    io.Writer
	stderr    io.Writer
}

func parseRun(args []string, stdout, stderr io.Writer) (*options, error) {
	o := &options{stdout: stdout, stderr: stderr}
	flags := flag.NewFlagSet("compare run", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&o.rows, "rows", "", "rows to measure, separated by commas, NAME* for all that begin so; empty is all, and "+
		headlineName+" those of the main page:\n"+strings.Join(rowNames(), " "))
	flags.IntVar(&o.pairs, "pairs", 3, "undisturbed runs of each system in a row, alternating, and of each headline row")
	flags.DurationVar(&o.seconds, "seconds", 5*time.Second, "length of a run")
	flags.DurationVar(&o.warmUp, "warm-up", 1500*time.Millisecond, "load before it is measured")
	flags.DurationVar(&o.try, "try", 1500*time.Millisecond, "length of a trial of one way to use a client library")
	flags.StringVar(&o.dir, "dir", ".run/compare", "of the servers' data, on the disk that is to be measured; its content is deleted")
	flags.StringVar(&o.pegasus, "pegasus", "bin/pegasus", "program to measure")
	flags.StringVar(&o.against, "against", "", "commit or program that takes the place of each row's other system; nothing is recorded")
	flags.BoolVar(&o.record, "record", true, "store the figures and rewrite the page; false only prints them")
	flags.BoolVar(&o.resume, "resume", false, "skip the rows that are recorded for the program's revision, and were not disturbed")
	flags.IntVar(&o.port, "port", 21000, fmt.Sprintf("first of %d ports that the servers use", portsNeeded))
	flags.StringVar(&o.figures, "figures", "docs/benchmarks.json", "file of the figures; rows that are not measured stay as they are")
	flags.StringVar(&o.page, "page", "docs/benchmarks.md", "page to write")
	flags.IntVar(&o.failovers, "failovers", 100, "kills of the row failover")
	o.links.register(flags)
	o.lake.register(flags)
	o.ycsb.register(flags)
	o.cold.register(flags)
	o.coldYCSB.register(flags)
	o.expiry.register(flags)
	if err := flags.Parse(args); err != nil {
		return nil, errors.Join(errUsage, err)
	}
	return o, o.validate(flags.Args())
}

func (o *options) validate(rest []string) error {
	switch {
	case len(rest) > 0:
		return fmt.Errorf("%w: unknown argument %q", errUsage, rest[0])
	case o.pairs < 1 || o.seconds <= 0 || o.warmUp < 0 || o.try <= 0 || o.failovers < 1:
		return fmt.Errorf("%w: --pairs, --seconds, --try and --failovers must be above 0", errUsage)
	case o.port < 1024 || o.port+portsNeeded > 32768:
		return fmt.Errorf("%w: --port %d: want 1024 to %d, below the ports that the kernel gives to outgoing connections", errUsage, o.port, 32768-portsNeeded)
	}
	if err := errors.Join(o.links.validate(), o.lake.validate(), o.ycsb.validate(), o.cold.validate(), o.coldYCSB.validate(), o.expiry.validate()); err != nil {
		return err
	}
	if _, err := os.Stat(o.pegasus); err != nil {
		return fmt.Errorf("no program to measure: %w (make build)", err)
	}
	for _, path := range []*string{&o.dir, &o.pegasus} {
		abs, err := filepath.Abs(*path)
		if err != nil {
			return err
		}
		*path = abs
	}
	if err := os.MkdirAll(o.dir, 0o755); err != nil {
		return err
	}
	return onDisk(o.dir)
}

// onDisk refuses a file system that keeps its files in memory: a sync costs nothing there.
func onDisk(dir string) error {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return fmt.Errorf("look at the file system of %s: %w", dir, err)
	}
	if int64(fs.Type) == unix.TMPFS_MAGIC || int64(fs.Type) == unix.RAMFS_MAGIC {
		return fmt.Errorf("%s is in memory, where a sync costs nothing: name a directory on a disk with --dir", dir)
	}
	return nil
}

// runner measures rows.
type runner struct {
	*options
	ctx     context.Context
	running map[string]*servers
	best    map[string]Shape // by row and system
	figures *Figures
	filled  *filled // kept between the rows that share it
	mixRuns uint64  // seeds the runs of YCSB
	env     *coldEnv
}

func newRunner(ctx context.Context, o *options, figures *Figures, env *coldEnv) *runner {
	return &runner{options: o, ctx: ctx, running: map[string]*servers{}, best: map[string]Shape{}, figures: figures, env: env}
}

func runRows(ctx context.Context, args []string, stdout, stderr io.Writer) (err error) {
	o, err := parseRun(args, stdout, stderr)
	if err != nil {
		return err
	}
	picked, err := pick(o.rows)
	if err != nil {
		return err
	}
	figures, err := readFigures(o.figures)
	if err != nil {
		return err
	}
	if err := portsFree(o.port, portsNeeded); err != nil {
		return err
	}
	r := newRunner(ctx, o, figures, &coldEnv{})
	defer func() { err = errors.Join(err, r.env.close()) }()
	defer r.stopInto(&err)
	if o.against != "" {
		if o.earlier, err = earlierProgram(ctx, o.against); err != nil {
			return err
		}
		if hasPGO(o.pegasus) != hasPGO(o.earlier) {
			fmt.Fprintln(stderr, "warning: only one of the two programs was built with profile-guided optimization")
		}
		return r.runAgainst(picked)
	}
	if o.resume {
		now := revision(o.pegasus)
		picked = slices.DeleteFunc(slices.Clone(picked), func(w row) bool {
			return figures.revisionOf(w.name) == now && (!w.headline() || figures.undisturbedRuns(w.name) >= o.pairs)
		})
	}
	return r.measureAll(picked)
}

// measureAll continues after a row that fails, so that one fault does not cost the rest of a long run.
func (r *runner) measureAll(picked []row) error {
	var failures []error
	for i := range picked {
		began := time.Now()
		if err := r.measureRow(&picked[i]); err != nil {
			fmt.Fprintf(r.stderr, "  FAILED: %v\n", err)
			failures = append(failures, fmt.Errorf("row %s: %w", picked[i].name, errors.Join(err, r.only())))
		} else if err := r.save(); err != nil {
			return err
		}
		fmt.Fprintf(r.stderr, "  %s took %.0f s\n", picked[i].name, time.Since(began).Seconds())
		if r.ctx.Err() != nil {
			return errors.Join(append(failures, r.ctx.Err())...)
		}
	}
	return errors.Join(failures...)
}

// save is called after each row, so that an interruption loses only the row in progress.
func (r *runner) save() error {
	if !r.record {
		return nil
	}
	return errors.Join(r.figures.write(r.options.figures), writePage(r.figures, r.page))
}

func (r *runner) stopAll() error { return errors.Join(r.only(), r.closeFilled()) }

// stopInto is stopAll for a defer statement.
func (r *runner) stopInto(err *error) { *err = errors.Join(*err, r.stopAll()) }

func (r *runner) closeFilled() error {
	f := r.filled
	if f == nil {
		return nil
	}
	r.filled = nil
	return f.close()
}

// only leaves the systems of a row running: another one would take CPU from them.
func (r *runner) only(systems ...string) error {
	for name, s := range r.running {
		if slices.Contains(systems, name) {
			continue
		}
		delete(r.running, name)
		if err := s.stop(); err != nil {
			return err
		}
	}
	for _, name := range systems {
		if name == "" || r.running[name] != nil {
			continue
		}
		if err := r.start(name); err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) start(system string) error {
	s, err := newServers(system, r.options)
	if err != nil {
		return err
	}
	r.running[system] = s
	if s.system == systemPegasusSecure {
		return s.startSecured(r.ctx)
	}
	return serve(r.ctx, s.procs...)
}

func (r *runner) measureRow(w *row) error {
	if w.special != nil {
		got, err := r.repeatSpecial(w)
		if err == nil {
			r.figures.putSpecial(got)
		}
		return err
	}
	c, err := r.compare(w)
	if err == nil {
		r.figures.put(c)
	}
	return err
}

// repeatSpecial measures a headline row as often as a comparison, and other rows once.
func (r *runner) repeatSpecial(w *row) (*Special, error) {
	if !w.headline() {
		return r.special(w)
	}
	var all []*Special
	repeats, err := repeat(r.pairs, probe, func(int) (float64, error) {
		got, err := r.special(w)
		if err != nil {
			return 0, err
		}
		all = append(all, got)
		return got.OthersPercent, nil
	})
	if err != nil {
		return nil, err
	}
	return combined(repeats, all), nil
}

// special measures a row that starts servers of its own.
func (r *runner) special(w *row) (*Special, error) {
	fmt.Fprintf(r.stderr, "%s: %s\n", w.name, w.what)
	stop := r.stopAll
	if w.filled {
		stop = func() error { return r.only() }
	}
	if err := stop(); err != nil {
		return nil, err
	}
	if w.group != coldGroup {
		if err := r.env.close(); err != nil {
			return nil, err
		}
	}
	got, err := w.special(r, w)
	if err != nil {
		return nil, err
	}
	got.Row, got.Machine = w.name, describeMachine(r.options)
	for _, f := range got.Figures {
		fmt.Fprintf(r.stderr, "  %s: %s\n", f.What, f.result())
	}
	return got, nil
}

// compare runs a row's workload on its systems in turn.
func (r *runner) compare(w *row) (*Comparison, error) {
	fmt.Fprintf(r.stderr, "%s: %s\n", w.name, w.what)
	stop := r.closeFilled
	if w.parts != 0 { // the partitions of other tables would add their cost
		stop = r.stopAll
	}
	if err := stop(); err != nil {
		return nil, err
	}
	if err := r.only(w.us, w.rival); err != nil {
		return nil, err
	}
	c := &Comparison{Row: w.name, Machine: describeMachine(r.options), Command: r.command(w)}
	shapes, err := r.shapes(w)
	if err != nil {
		return nil, err
	}
	c.Repeats, err = repeat(r.pairs, probe, func(pair int) (float64, error) { return r.pair(c, w, shapes, pair) })
	if err != nil {
		return nil, err
	}
	c.Ours, c.DiscardedOurs = split(c.Repeats, c.Ours)
	c.Rivals, c.DiscardedRivals = split(c.Repeats, c.Rivals)
	if w.rival != "" {
		fmt.Fprintf(r.stderr, "  %s / %s: %.2fx\n", w.us, w.rival, c.Ratio())
	}
	if w.parts != 0 {
		return c, r.stopAll()
	}
	return c, nil
}

// pair adds one run of each system to c, and returns the larger share of other work.
func (r *runner) pair(c *Comparison, w *row, shapes map[string]Shape, number int) (othersPercent float64, _ error) {
	systems := []string{w.us}
	if w.rival != "" {
		systems = append(systems, w.rival)
	}
	if number%2 == 1 { // who comes first alternates, too
		slices.Reverse(systems)
	}
	for _, system := range systems {
		m, err := r.load(w, system, shapes[system], r.seconds, r.warmUp, number == 0)
		if err != nil {
			return 0, err
		}
		fmt.Fprintf(r.stderr, "  %-15s %9.0f/s  p50 %6.2f ms  p99 %6.2f ms  server CPU %5.1f µs/op  others %2.0f %%  (%s) errors %d\n",
			system, m.perSecond(w.rowsPerSecond), m.P50, m.P99, cpuPerMillion(m), m.OthersPercent, m.Shape, m.Errors)
		c.add(system, w, m)
		othersPercent = max(othersPercent, m.OthersPercent+m.StolenPercent)
	}
	return othersPercent, nil
}

// shapes decides how each system's client library is used in a row: what was best when each was tried for a moment.
func (r *runner) shapes(w *row) (map[string]Shape, error) {
	shapes := map[string]Shape{}
	for _, system := range []string{w.us, w.rival} {
		if system == "" {
			continue
		}
		all := r.running[system].shapes
		best, known := r.best[w.likeOf+system]
		switch {
		case known:
			shapes[system] = best
		case (w.tune || w.likeOf != "") && len(all) > 1 && system == w.rival && r.against == "":
			best, err := r.tryAll(w, system, all)
			if err != nil {
				return nil, err
			}
			shapes[system] = best
			r.best[w.name+system] = best
		default:
			shapes[system] = all[0]
		}
	}
	return shapes, nil
}

func (r *runner) tryAll(w *row, system string, all []Shape) (best Shape, err error) {
	most := -1.0
	for i, shape := range all {
		m, err := r.load(w, system, shape, r.try, r.try/3, i == 0)
		if err != nil {
			return best, err
		}
		fmt.Fprintf(r.stderr, "  try %s with %s connections: %.0f/s\n", system, shape, m.perSecond(w.rowsPerSecond))
		if v := m.perSecond(w.rowsPerSecond); v > most {
			most, best = v, shape
		}
	}
	return best, nil
}

// load runs a load process.
func (r *runner) load(w *row, system string, shape Shape, seconds, warmUp time.Duration, first bool) (*Measure, error) {
	s := r.running[system]
	table, partitions := w.table()
	order := &loadOrder{
		System: s.system, Endpoints: s.endpoints, PIDs: s.pids(), Table: table, Parts: partitions, Replicas: len(s.procs), Shape: shape,
		Bench: w.options(seconds, warmUp), OnePartition: w.onePartition, Fill: first && w.reads(), CountSyncs: true,
		Secured: s.secured, Yields: w.yields,
	}
	return runLoadProcess(r.ctx, order, r.stderr)
}

func runLoadProcess(ctx context.Context, order *loadOrder, stderr io.Writer) (*Measure, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	input, err := json.Marshal(order)
	if err != nil {
		return nil, err
	}
	args := []string{self, "load"}
	if order.CPUs != "" {
		args = slices.Concat([]string{"taskset", "-c", order.CPUs}, args)
	}
	if order.Yields {
		args = slices.Concat([]string{"nice", "-n", "19"}, args)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 10 * time.Second
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("load on %s: %w", order.System, err)
	}
	m := &Measure{}
	if err := json.Unmarshal(out, m); err != nil {
		return nil, fmt.Errorf("load on %s: read its figures: %w", order.System, err)
	}
	return m, nil
}

// command is how somebody else measures a row.
func (r *runner) command(w *row) string {
	return fmt.Sprintf("make bench ROWS=%s PAIRS=%d SECONDS=%s", w.name, r.pairs, r.seconds)
}

// Machine is where and what was measured.
type Machine struct {
	At       time.Time `json:"at"`
	Revision string    `json:"revision"`
	CPU      string    `json:"cpu"`
	CPUs     int       `json:"cpus"`
	Memory   int64     `json:"memory_bytes"`
	Disk     string    `json:"disk"`
	Kernel   string    `json:"kernel"`
	Go       string    `json:"go"`
	Etcd     string    `json:"etcd"`
	Redis    string    `json:"redis"`
}

func describeMachine(o *options) Machine {
	m := Machine{
		At: time.Now().UTC().Truncate(time.Second), Revision: revision(o.pegasus), CPU: cpuModel(), CPUs: runtime.NumCPU(),
		Disk: diskOf(o.dir), Go: strings.TrimPrefix(runtime.Version(), "go"), Etcd: etcdVersion(), Redis: redisVersion(),
	}
	var u unix.Utsname
	if unix.Uname(&u) == nil {
		m.Kernel, _, _ = strings.Cut(unix.ByteSliceToString(u.Release[:]), "-")
	}
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) == nil {
		m.Memory = int64(info.Totalram) * int64(info.Unit)
	}
	return m
}

func cpuModel() string {
	raw, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return "unknown"
	}
	for line := range strings.Lines(string(raw)) {
		if name, model, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(model)
		}
	}
	return "unknown"
}

// diskOf names file system and kind of device below dir.
func diskOf(dir string) string {
	kind, device := "unknown file system", ""
	if raw, err := os.ReadFile("/proc/self/mounts"); err == nil {
		kind, device = mountOf(string(raw), dir)
	}
	base := filepath.Base(device)
	switch {
	case strings.HasPrefix(base, "nvme"):
		return kind + " on NVMe"
	case strings.HasPrefix(base, "vd"):
		return kind + " on a virtio disk"
	case strings.HasPrefix(base, "sd"):
		return kind + " on a SCSI or SATA disk"
	}
	return kind
}

// mountOf finds the mount that a directory is on: the longest one that is a prefix of it.
func mountOf(mounts, dir string) (kind, device string) {
	longest := -1
	for line := range strings.Lines(mounts) {
		f := strings.Fields(line)
		if len(f) < 3 {
			continue
		}
		at := strings.TrimSuffix(f[1], "/")
		if (dir == at || strings.HasPrefix(dir, at+"/")) && len(at) >= longest {
			longest = len(at)
			device = f[0]
			kind = f[2]
		}
	}
	return kind, device
}

// revision is what the program says of itself.
func revision(pegasus string) string {
	var v struct{ Version, Revision string }
	out, err := exec.Command(pegasus, "version", "-o", "json").Output()
	if err != nil || json.Unmarshal(out, &v) != nil {
		return "unknown"
	}
	if v.Version == "" || v.Version == "unknown" {
		return v.Revision
	}
	return v.Version
}

func redisVersion() string {
	out, err := exec.Command("redis-server", "--version").Output()
	if err != nil {
		return ""
	}
	for field := range strings.FieldsSeq(string(out)) {
		if v, ok := strings.CutPrefix(field, "v="); ok {
			return v
		}
	}
	return ""
}
