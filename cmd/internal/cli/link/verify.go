package link

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/duplication/verify"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// verifyFlags are those of `pegasus link verify`.
type verifyFlags struct {
	file           *string
	access         *direct.Access
	repair, dryRun *bool
	patience       *time.Duration
	parallel       *int
	named          *int
}

func newLinkVerifyCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify [LINK]",
		Short: "Compare a live table with its copy or its feed, and list the keys that differ",
		Long: `Compare a table with its copy while both accept writes, and list the keys that
differ. Both sides read all their rows once. With -f FILE the clusters come from the links file, and
LINK defaults to all its links. Without a file, run this at the target (--meta). With neither, it
compares all tables of the cluster's pair.

The comparison covers writes up to the time that both sides have fully received. Keys in transit are
rechecked until they arrive, for up to --patience. Exits with status 10 if keys differ or remain
undecided, or if the link lags by more than 10 seconds.

With -f, a standby or active-active link is compared and repaired in both directions. Resolve a
diverged link first: --repair would copy the lost writes back, as pegasus link resolve --keep does.

For regular automatic checks, set verify_every in the links file.

If LINK names a change feed, this machine reads its topic, and compares the last record of each key
with the table. Keys that are written meanwhile are left out. It keeps the keys of --parallel topic
partitions in the temporary directory (TMPDIR). To repair a feed, use pegasus link resync.`,
		Example: `  pegasus link verify users-to-rome
  pegasus link verify -f links.yaml
  pegasus link verify                                        # all tables of a pair
  pegasus link verify users-to-rome -f links.yaml --repair   # copy the source's rows to the target`,
		Args: cobra.MaximumNArgs(1),
	}
	f := verifyFlags{
		file:     linkFile(cmd),
		access:   accessFlags(cmd, "the target's nodes, without -f"),
		repair:   cmd.Flags().Bool("repair", false, "overwrite differing rows at the target with the source's; this can DELETE rows (see link undelete)"),
		patience: cmd.Flags().Duration("patience", time.Minute, "timeout for keys that are still in transit, in each direction"),
		parallel: cmd.Flags().Int("parallel", 4, "number of partition pairs to compare concurrently"),
		named:    cmd.Flags().Int("named", 100, "maximum number of differences to list"),
		dryRun:   app.DryRunFlag(cmd),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name := ""
		if len(args) > 0 {
			if name = args[0]; name == "" {
				return app.Usagef("the link name is empty: omit it to compare all links in the file")
			}
		}
		return runVerify(a, cmd, name, &f)
	}
	return cmd
}

// comparison is one direction of a link, or a change feed.
type comparison struct {
	name string
	way  string // from which cluster to which, as far as that is known
	link verify.Link
	feed *fedTable // in place of way and link

	target   config.ClientKeys
	from, to clusterTable // known only from a links file
}

type clusterTable struct{ cluster, table string }

func runVerify(a *app.App, cmd *cobra.Command, name string, f *verifyFlags) error {
	list, err := comparisons(a, cmd, name, f)
	if err != nil {
		return err
	}
	view, err := compareAll(list, func(c *comparison) (verified, error) { return compare(cmd.Context(), a, c, f) })
	if err != nil {
		return app.Classify(err)
	}
	for i := range view {
		if r := &view[i].Report; *f.named > 0 {
			r.Differences = r.Differences[:min(len(r.Differences), *f.named)]
		}
	}
	if err := a.Out.Print(view); err != nil {
		return err
	}
	if slices.ContainsFunc(view, func(v verified) bool { return !v.Report.Equal() || v.Behind > 0 || v.Foreign > 0 }) {
		return app.ErrUnhealthy
	}
	return nil
}

// compareAll runs the comparisons, and repeats those whose source was repaired afterwards: no stream
// forwards a repair. A row crosses each direction at most once, which bounds the passes.
func compareAll(list []comparison, run func(*comparison) (verified, error)) (verifyView, error) {
	view, current := make(verifyView, len(list)), make([]bool, len(list))
	for range list {
		for i := range list {
			if current[i] {
				continue
			}
			v, err := run(&list[i])
			if err != nil {
				return nil, fmt.Errorf("verify link %s: %w", list[i].name, err)
			}
			for j := range list {
				if v.Report.Repaired > 0 && list[j].from == list[i].to {
					current[j] = false
				}
			}
			addRepairs(&v.Report, &view[i].Report)
			v.unsaved = v.unsaved || view[i].unsaved
			view[i], current[i] = v, true
		}
	}
	return view, nil
}

// addRepairs adds to r the keys that an earlier run of the same comparison has repaired.
func addRepairs(r, earlier *verify.Report) {
	r.Different += earlier.Repaired
	r.Repaired += earlier.Repaired
	r.Removable += earlier.Removable
	for _, d := range earlier.Differences {
		if d.Repaired {
			r.Differences = append(r.Differences, d)
		}
	}
}

// comparisons are the links that are meant.
func comparisons(a *app.App, cmd *cobra.Command, name string, f *verifyFlags) (list []comparison, err error) {
	if *f.file == "" && name != "" {
		one, err := comparisonAt(a, cmd, name, f)
		return []comparison{one}, err
	}
	file, err := fileToVerify(a, cmd, *f.file)
	if err != nil {
		return nil, err
	}
	if feed, ok := feedInFile(a, file, name); ok {
		return []comparison{feed}, nil
	}
	for i := range file.Pairs {
		if !slices.ContainsFunc(file.Links, func(k links.Link) bool { return k.Name == name }) {
			if err := addPairLinks(cmd.Context(), a, file, &file.Pairs[i], name == ""); err != nil {
				return nil, err
			}
		}
	}
	for i := range file.Clusters {
		c := &file.Clusters[i]
		a.AsOperator(c)
		for _, p := range file.Parts(c.Name) {
			if p.Receive == nil || name != "" && p.Link.Name != name {
				continue
			}
			list = append(list, comparison{
				name: p.Link.Name, way: "from " + p.Receive.Source.Name + " to " + c.Name, link: verify.Link{In: p.Receive, Table: p.Table, Target: direct.To(c)},
				from: clusterTable{p.Receive.Source.Name, p.Receive.SourceTable}, to: clusterTable{c.Name, p.Table}, target: a.KeysFor(c.Name, c.Meta),
			})
		}
	}
	if len(list) == 0 && name == "" && len(file.Pairs) > 0 {
		return nil, app.Preconditionf("pair %s has no tables to compare", file.Pairs[0].Name)
	}
	if len(list) == 0 && name == "" && len(file.Feeds) > 0 {
		return nil, app.Preconditionf("%s has only change feeds: name one, such as %s", *f.file, file.Feeds[0].Name)
	}
	if len(list) == 0 {
		return nil, app.Preconditionf("%s describes no such link: %q", *f.file, name)
	}
	return list, nil
}

// comparisonAt asks the cluster for a link that it receives, or for a feed.
func comparisonAt(a *app.App, cmd *cobra.Command, name string, f *verifyFlags) (out comparison, err error) {
	err = a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
		k, err := findLink(ctx, c, name)
		if err != nil {
			return err
		}
		target, err := a.Reach(admin.Remote{Name: "of --meta", Meta: a.Client.Meta}, *f.access)
		if err != nil || k.Feed {
			out = comparison{name: name, feed: &fedTable{cluster: target}}
			return err
		}
		if k.Inbound == nil {
			return app.Preconditionf("this cluster is not a target of link %s: run this at its target (--meta), or specify the links file (-f)", name)
		}
		in, err := links.ParseInboundConfig(k.Inbound.Config)
		if err != nil {
			return err
		}
		if source, err := remoteOf(ctx, c, in.Source.ID); err == nil { // else the caller may not list them
			in.Source.Meta = source.Meta
		}
		out = comparison{name: name, way: "from " + in.Source.Name, link: verify.Link{In: in, Table: k.Table, Target: target}, target: a.Client}
		return nil
	})
	return out, err
}

func compare(ctx context.Context, a *app.App, c *comparison, f *verifyFlags) (verified, error) {
	if c.feed != nil {
		return c.feed.compare(ctx, a, c.name, f)
	}
	began := time.Now()
	source := &c.link.In.Source
	if source.Secured && source.TLS.CAFile == "" && !a.KeysFor(source.Name, source.Meta).Secured() {
		return verified{}, app.Preconditionf("cluster %s is secured: give your credentials for it with pegasus context set %[1]s", source.Name)
	}
	a.AsOperator(source)
	bar := a.Progress("compare "+c.name, 0)
	defer bar.Done()
	seen := uint64(0)
	opts := verify.Options{
		Parallel: *f.parallel, Patience: *f.patience, MaxNamed: *f.named,
		Progress: func(p verify.Progress) {
			bar.Add(int64(p.Rows - seen))
			seen = p.Rows
		},
	}
	r, err := c.link.Compare(ctx, opts, *f.repair && !*f.dryRun)
	if err != nil {
		return verified{}, err
	}
	v := verified{Link: c.name, Way: c.way, Report: *r, Behind: behind(began, r), table: c.link.Table}
	if r.Removable > 0 {
		if target, err := a.Connect(c.target); err == nil {
			defer target.Close()
			v.unsaved = savesNoRows(ctx, target)
		}
	}
	return v, nil
}

// verified is one link with what was found.
type verified struct {
	Link   string        `json:"link"`
	Way    string        `json:"way"`
	Report verify.Report `json:"report"`
	// Behind is how old what was compared was when the comparison began, if that is more than behindLimit: the rest could not be decided.
	Behind time.Duration `json:"behind_ns,omitempty"`
	Feed   bool          `json:"feed,omitempty"`
	// Foreign counts the records in a feed's topic that the feed would not have written.
	Foreign int `json:"foreign_records,omitempty"`
	// Unattributed counts the rows in a feed's topic that the table lacks, and that may be another cluster's.
	Unattributed int                    `json:"unattributed_keys,omitempty"`
	lasting      int                    // differences of a feed that a resync may leave
	version      metaapi.ClusterVersion // of a feed's cluster

	table   string // at the target
	unsaved bool   // the target does not save the rows that a repair deletes
}

// behindLimit is how far a link may be behind for the comparison to count, as seen by the clock of this machine.
const behindLimit = 10 * time.Second

// behind is how far what was compared lay in the past, 0 up to behindLimit.
func behind(began time.Time, r *verify.Report) time.Duration {
	if r.AsOf == 0 {
		return 0
	}
	if d := began.Sub(r.AsOf.Time()); d > behindLimit {
		return d
	}
	if r.Stalled { // the clusters' timestamps are ahead of this machine's clock
		return behindLimit
	}
	return 0
}

// verifyView is what `pegasus link verify` prints.
type verifyView []verified

// Table implements render.Tabular.
func (v verifyView) Table() render.Table {
	t := render.Table{}
	add := func(cells ...string) { t.Rows = append(t.Rows, cells) }
	for i := range v {
		r := &v[i].Report
		verdict := "equal"
		switch {
		case r.Truncated:
			verdict = fmt.Sprintf("DIFFERENT: at least %d keys; too many to check them all", r.Different)
		case r.Different > r.Repaired:
			verdict = "DIFFERENT: " + units.Plural(r.Different-r.Repaired, "key")
		case v[i].Foreign > 0:
			verdict = "DIFFERENT: " + units.Plural(v[i].Foreign, "foreign record")
		case r.Undecided > 0 && v[i].Feed:
			verdict = "UNDECIDED: " + units.Plural(r.Undecided, "key")
		case r.Undecided > 0:
			verdict = fmt.Sprintf("UNDECIDED: %s did not arrive within --patience", units.Plural(r.Undecided, "key"))
		}
		if r.Repaired > 0 {
			verdict += fmt.Sprintf(", %d repaired", r.Repaired)
		}
		asOf := ""
		if r.AsOf != 0 {
			asOf = ", written up to " + r.AsOf.String()
		}
		if v[i].Behind > 0 {
			verdict += fmt.Sprintf(", BUT BEHIND: writes of the last %s have not arrived and were not compared: see pegasus link status", units.Age(v[i].Behind))
		}
		add(v[i].Link, strings.TrimSpace(v[i].Way+" "+verdict))
		add("", fmt.Sprintf("%s in %s%s; %d rechecked", units.Plural(r.Rows, "row"), r.Elapsed.Round(time.Millisecond), asOf, r.Suspects))
		for _, line := range v[i].feedNotes() {
			add("", line)
		}
		if r.Undecided > 0 && !v[i].Feed {
			add("", "--repair skips undecided keys. After a failover they wait for pegasus site failback --link "+v[i].Link+"; "+
				"if their writer's link was removed, run pegasus link resync "+v[i].Link+" where they are missing")
		}
		if r.Removable > 0 {
			hint := savedHint(v[i].table)
			if v[i].unsaved {
				hint = unsavedHint
			}
			add("", fmt.Sprintf("--repair DELETES %d of these rows at the target (%s)", r.Removable, hint))
		}
		if r.Protected > 0 {
			add("", fmt.Sprintf("--repair keeps %s, of which the target may hold the last copy: see pegasus link resolve --help", units.Plural(r.Protected, "row")))
		}
		for _, d := range r.Differences {
			fixed := ""
			if d.Repaired {
				fixed = " (repaired)"
			}
			add("  "+d.Name(), d.Why+fixed)
		}
		for _, d := range r.Open {
			add("  "+d.Name(), "undecided: "+d.Why)
		}
	}
	return t
}
