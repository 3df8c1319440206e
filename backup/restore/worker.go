package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/restoretest"
)

// Table is what a new table is to be like.
type Table struct {
	Name                 string
	Partitions, Replicas int32
	Envs                 map[string]string
	// Restored: the table is a step back in time, and its rows have this moment in their timetags. 0 = it is not.
	Restored hlc.Timestamp
}

// Cluster is what the job needs of the cluster, beside load.Nodes.
type Cluster interface {
	// Self says which cluster it is.
	Self() (manifest.Cluster, error)
	// Fill makes a table for a job, which serves nobody, or finds the one that it has made.
	Fill(ctx context.Context, job string, t Table) (id int32, err error)
	// Filled opens it.
	Filled(ctx context.Context, job string, id int32) error
	// Unfill removes it with its data, unless it was opened or is another's.
	Unfill(ctx context.Context, job, name string) error
	// Digest has the leader of a partition answer.
	Digest(ctx context.Context, q *Question) (*Answer, error)
}

// Worker does restores. All fields but Key and Known are required.
type Worker struct {
	Cluster Cluster
	Nodes   load.Nodes
	Open    Open
	Key     *store.Key // of encrypted backups, nil for none
	Logger  *slog.Logger
	// Known describes the live tables, so that a restore follows their history and notices that a name
	// has passed to another table. It may be nil.
	Known func(context.Context) (Known, error)
}

var _ job.Worker = (*Worker)(nil)

// How long the states may last. Looking grows with the size of the backup and its log, so it is
// bounded by the deadlines of the single storage calls and by maxOutage.
const (
	lookWithin = store.PinFor
	makeWithin = store.PinFor
	openWithin = time.Hour
)

// saved is what a job remembers.
type saved struct {
	Backup   manifest.ID     `json:"backup"`
	Moment   *archive.Moment `json:"moment,omitempty"` // nil: as it is in the backup
	Begun    hlc.Timestamp   `json:"begun,omitempty"`  // the timestamp of rows that get a new one
	Table    int32           `json:"table,omitempty"`
	Source   string          `json:"source,omitempty"` // the table's name in the backup
	Warnings []string        `json:"warnings,omitempty"`
	Avoid    []manifest.ID   `json:"avoid,omitempty"` // bases that turned out to be damaged
	// Started says that all partitions have agreed on the timetag of an import.
	Started bool `json:"started,omitempty"`
	// Equal says that the digests were: only the table is to be opened.
	Equal bool `json:"equal,omitempty"`

	restoretest.Progress
	// Replaced are the tables of a restore test that passed, but whose names belong to other tables of this cluster now.
	Replaced []string `json:"replaced,omitempty"`
	// Unreported says that the live history of the current one is unknown. Uncertain have passed like that.
	Unreported bool     `json:"unreported,omitempty"`
	Uncertain  []string `json:"uncertain,omitempty"`
}

// run is one run of a job.
type run struct {
	w     *Worker
	h     *job.Handle
	spec  Spec
	saved saved

	backup *store.Borrowed
	source *manifest.Table
	// timetag is for every row: see setBack. 0 = they keep their own.
	timetag hlc.Timetag
	// schedule is whose backups are restored, "" = any.
	schedule string
}

// Check implements job.Worker.
func (w *Worker) Check(raw json.RawMessage) error {
	var spec Spec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return err
	}
	return spec.Check()
}

func (w *Worker) begin(h *job.Handle) (*run, error) {
	r := &run{w: w, h: h}
	err := json.Unmarshal(h.Spec(), &r.spec)
	if err == nil && len(h.Data()) > 0 {
		err = json.Unmarshal(h.Data(), &r.saved)
	}
	return r, err
}

// Run implements job.Worker.
func (w *Worker) Run(ctx context.Context, h *job.Handle) error {
	r, err := w.begin(h)
	if err != nil {
		return err
	}
	if r.saved.Backup == "" {
		if err := r.search(ctx); err != nil {
			return err
		}
	}
	if !r.saved.Equal {
		if err := r.patiently(ctx, r.bring); err != nil {
			return err
		}
	}
	r.unpin(ctx)
	said := fmt.Sprintf("table %s is open, as it was at %s", r.spec.Table, Describe(r.saved.Backup, r.saved.Moment))
	h.Progress(1, 1, "tables", strings.Join(append([]string{said}, r.saved.Warnings...), "; "))
	return w.Cluster.Filled(ctx, h.ID(), r.saved.Table)
}

// search gives the job time to find its backup: a folder may be away, and a log archive large.
func (r *run) search(ctx context.Context) error {
	return r.h.Enter(ctx, "looking", lookWithin, "searching backup folder "+r.spec.From, nil)
}

// order is what the makers get.
func (r *run) order() *order {
	o := &order{From: r.spec.From, Backup: r.saved.Backup, Source: r.source.Name, HashPrefix: r.spec.HashPrefix, Timetag: r.timetag}
	if r.saved.Moment != nil {
		o.Moment = *r.saved.Moment
	}
	return o
}

// unpin lets the backup go. Where the folder is not reached the pin expires by itself.
func (r *run) unpin(ctx context.Context) {
	if err := r.withStore(ctx, func(ctx context.Context, s *store.Store) error { return s.Unpin(ctx, r.h.ID()) }); err != nil {
		r.w.Logger.Warn("cannot remove the pin of a restore; it will expire", "job", r.h.ID(), "error", err)
	}
}

// Undo implements job.Worker.
func (w *Worker) Undo(ctx context.Context, h *job.Handle) error {
	r, err := w.begin(h)
	if err != nil {
		return err
	}
	return r.undo(ctx)
}

// undo removes the table that was being made, and lets the backup go.
func (r *run) undo(ctx context.Context) error {
	if err := r.w.Cluster.Unfill(ctx, r.h.ID(), r.spec.Table); err != nil {
		return err
	}
	r.unpin(ctx)
	return nil
}

func (r *run) withStore(ctx context.Context, fn func(context.Context, *store.Store) error) (err error) {
	files, err := r.w.Open(ctx, r.spec.From)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, files.Close()) }()
	s, err := store.Open(ctx, files)
	if err != nil {
		return err
	}
	return fn(ctx, s.WithKey(r.w.Key))
}

const (
	// maxOutage is how long the storage may be unavailable before a job that has made a table fails.
	maxOutage   = 30 * time.Minute
	outageRetry = 5 * time.Second
)

// patiently is withStore under throughOutage.
func (r *run) patiently(ctx context.Context, fn func(context.Context, *store.Store) error) error {
	return r.throughOutage(ctx, func(ctx context.Context) error {
		return r.withStore(ctx, func(ctx context.Context, s *store.Store) error {
			r.h.Retrying(nil)
			return fn(ctx, s)
		})
	})
}

// throughOutage repeats attempt while the storage is unavailable: a new leader must not discard
// hours of work because of a short outage. Before there is a table, a wrong address fails at once.
func (r *run) throughOutage(ctx context.Context, attempt func(context.Context) error) error {
	defer r.h.Retrying(nil)
	ctx = blob.OnRetry(ctx, r.h.Retrying)
	var since time.Time
	for {
		began := time.Now()
		err := attempt(ctx)
		if since.IsZero() || time.Since(began) > maxOutage { // the storage was back in between
			since = time.Now()
		}
		if !errors.Is(err, blob.ErrUnavailable) || r.saved.Table == 0 || time.Since(since) > maxOutage {
			return err
		}
		r.h.Retrying(err)
		if err := retry.Sleep(ctx, outageRetry); err != nil {
			return err
		}
	}
}

// bring makes the table and fills it, up to its opening.
func (r *run) bring(ctx context.Context, s *store.Store) error {
	err := r.fill(ctx, s)
	for r.spec.timed() && r.spec.Backup == "" && blamesBase(err) {
		if fallErr := r.fallBack(ctx, s); fallErr != nil {
			return fmt.Errorf("%w; no other backup can be used instead: %w", err, fallErr)
		}
		err = r.fill(ctx, s)
	}
	if err != nil {
		return err
	}
	r.saved.Equal = true
	return r.h.Enter(ctx, "opening", openWithin, "the digests match; opening the table to clients", &r.saved)
}

// blamesBase reports whether a node has found the backup damaged.
func blamesBase(err error) bool {
	return errors.Is(err, load.ErrRefused) && errcode.Of(err) == errcode.BaseDamaged
}

// fallBack removes what was made from a damaged base, and chooses an older one.
func (r *run) fallBack(ctx context.Context, s *store.Store) error {
	if err := r.undo(ctx); err != nil {
		return err
	}
	r.saved.Avoid, r.saved.Table = append(r.saved.Avoid, r.saved.Backup), 0
	return r.choose(ctx, s)
}

// fill makes the table, brings its rows and compares them with the backup.
func (r *run) fill(ctx context.Context, s *store.Store) error {
	if err := r.look(ctx, s); err != nil {
		return err
	}
	t := Table{Name: r.spec.Table, Partitions: r.spec.Partitions, Replicas: r.spec.Replicas, Envs: r.source.Envs}
	if cut := cmp.Or(r.spec.Cut, r.spec.EnvsOf); cut != "" {
		listed, err := listedAt(ctx, s, cut, r.source.ID)
		if err != nil {
			return err
		}
		t.Envs, t.Replicas = listed.Envs, cmp.Or(t.Replicas, listed.ReplicaCount)
	}
	if t.Partitions == 0 {
		t.Partitions = r.saved.Moment.PartitionsOf(r.source)
	}
	t.Replicas = cmp.Or(t.Replicas, r.source.ReplicaCount)
	if err := r.setBack(); err != nil {
		return err
	}
	t.Restored = r.timetag.Timestamp()
	id, err := r.w.Cluster.Fill(ctx, r.h.ID(), t)
	if err != nil {
		return err
	}
	r.saved.Table = id
	if err := r.h.Enter(ctx, "bringing rows", makeWithin, "writing the new table as it was at "+Describe(r.saved.Backup, r.saved.Moment), &r.saved); err != nil {
		return err
	}
	err = r.load(ctx, id)
	if errors.Is(err, load.ErrRefused) {
		return r.suggest(ctx, s, r.backup.Explain(ctx, err))
	}
	if err != nil {
		return err
	}
	return r.compare(ctx, s, t.Partitions)
}

// setBack gives the rows a new timetag where the cluster brings back its own (R2): it is a step back in time, and clusters that the table is linked with
// have younger rows, the mistake among them, which would win. In another cluster rows stay as old as they are: what others have since is right there.
func (r *run) setBack() error {
	if r.saved.Rehearse != nil { // nobody uses the table, and the digest then covers timetags too
		return nil
	}
	self, err := r.w.Cluster.Self()
	if err == nil && self.UUID == r.backup.Manifest.Cluster.UUID && r.saved.Begun != 0 {
		r.timetag = hlc.NewTimetag(r.saved.Begun, self.ID, false)
	}
	return err
}

// choose plans the restore, and remembers the plan.
func (r *run) choose(ctx context.Context, s *store.Store) (err error) {
	p := &planning{Spec: r.spec, from: s, schedule: r.schedule, avoid: r.saved.Avoid}
	if r.w.Known != nil {
		if p.known, err = r.w.Known(ctx); err != nil {
			return err
		}
	}
	p.known.freezeLive()
	plan, err := p.plan(ctx)
	if err == nil && r.saved.Rehearse != nil {
		plan, err = p.withLog(ctx, plan)
		r.saved.Unreported = p.unreported
	}
	if err != nil {
		return err
	}
	r.saved.Backup = plan.Base.ID
	r.saved.Source = plan.Base.Name
	r.saved.Moment = plan.Moment
	r.saved.Begun, r.saved.Warnings = hlc.Of(time.Now()), plan.Warnings
	return r.h.Enter(ctx, "looking", lookWithin, "pinning backup "+string(plan.Base.ID), &r.saved)
}

// look finds the backup, and pins it.
func (r *run) look(ctx context.Context, s *store.Store) error {
	if r.saved.Backup == "" {
		if err := r.choose(ctx, s); err != nil {
			return err
		}
	}
	b, err := s.Borrow(ctx, r.h.ID(), "restore into table "+r.spec.Table, r.saved.Backup)
	if err != nil {
		return r.suggest(ctx, s, err)
	}
	m := b.Manifest
	if b.Unpinned != nil {
		r.w.Logger.Warn("restoring without a pin: do not remove the backup meanwhile", "job", r.h.ID(), "backup", m.ID, "error", b.Unpinned)
	}
	r.backup, r.source = b, m.Table(r.saved.Source)
	if r.saved.Source == "" { // an earlier release has begun the job
		r.source = r.spec.SourceIn(m)
	}
	if r.source == nil {
		return fmt.Errorf("backup %s has no table %s", m.ID, r.spec.SourceName())
	}
	return nil
}

// suggest adds an older backup to an error that a damaged one has caused.
func (r *run) suggest(ctx context.Context, s *store.Store, err error) error {
	if ctx.Err() != nil || errors.Is(err, fs.ErrPermission) || errors.Is(err, blob.ErrUnavailable) || r.spec.timed() {
		return err
	}
	p := &planning{Spec: Spec{Source: cmp.Or(r.saved.Source, r.spec.Source)}, from: s}
	// Errors name the file that was damaged, also those that a node has sent.
	return p.suggest(ctx, r.saved.Backup, func(object string) bool { return strings.Contains(err.Error(), object) }, err)
}

// load has the nodes make the files and take them in.
func (r *run) load(ctx context.Context, table int32) error {
	d := &load.Driver{Nodes: r.w.Nodes, Load: r.h.ID(), Table: table, SourcePartitions: r.source.PartitionCount}
	spec, err := json.Marshal(r.order())
	if err != nil {
		return err
	}
	if _, err := d.Start(ctx, true, 0); err != nil {
		return err
	}
	return r.takeIn(ctx, d, Kind, spec)
}

// takeIn brings a load that was started to its end. kind and spec say what makes its files.
func (r *run) takeIn(ctx context.Context, d *load.Driver, kind string, spec json.RawMessage) error {
	var size int64
	if r.source != nil { // an import has no backup
		size = r.spec.Bytes(r.source)
	}
	_, err := d.Make(ctx, kind, spec, func(completed, total int64, trouble string) {
		if size > 0 { // the nodes' total is an estimate, and counts a byte when it is fetched and again when it is written
			completed, total = int64(float64(completed)/float64(max(total, 1))*float64(size)), size
		}
		why := "fetching from " + r.spec.From + " and writing"
		if r.backup != nil && r.backup.Unpinned != nil {
			why += "; the backup cannot be pinned, so do not remove it meanwhile"
		}
		r.h.Troubled(trouble)
		r.h.Progress(completed, total, "bytes", why)
	})
	if err != nil {
		return err
	}
	if err := d.Seal(ctx); err != nil {
		return err
	}
	now, err := d.Clock(ctx)
	if err != nil {
		return err
	}
	return d.Ingest(ctx, now)
}

// compare checks the new table against the stored digest (R1). Without one that applies, it uses the digest
// of what the makers wrote: they have then checked each partition of the backup that has a digest.
func (r *run) compare(ctx context.Context, s *store.Store, partitions int32) (err error) {
	want, content := r.source.Digest()
	if r.timetag != 0 {
		want = content
	}
	derived := r.order().derived(r.source)
	if derived {
		if want, err = r.madeDigest(ctx); err != nil {
			return err
		}
	}
	of := digest.Options{AtSeconds: seconds(r.source, r.saved.Moment), Content: r.timetag != 0}
	got, err := r.tableDigest(ctx, partitions, of, func(rows uint64) {
		r.h.Progress(int64(rows), int64(want.Rows), "rows", "comparing the new table with the backup")
	})
	switch {
	case err != nil:
		return err
	case derived && (got.Rows != want.Rows || got.Sum != want.Sum):
		return fmt.Errorf("the new table has %s with digest %s, but the restore wrote %d with %s: removing the table", units.Plural(got.Rows, "row"), got.Sum, want.Rows, want.Sum)
	case !derived && got != want:
		err = fmt.Errorf("the new table has digest %s, but the backup has %s: removing the table", got, want)
		return errors.Join(err, s.NoteFinding(ctx, store.ManifestFinding(r.saved.Backup, r.source.ID), err.Error()))
	}
	return nil
}
