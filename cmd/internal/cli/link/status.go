package link

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/services/protection/diagnosis"
)

// statusList is what `pegasus link status` prints.
type statusList []admin.Link

func (l statusList) Table() render.Table {
	t := render.Table{
		Columns: []string{"LINK", "TABLE", "WAY", "STATE", "LAG", "BYTES", "RECORDS", "CONFLICTS", "RETENTION LEFT"},
		Right:   []int{4, 5, 6, 7}, Empty: "no links: pegasus link apply -f FILE",
	}
	var notes []string
	for _, k := range l {
		for _, text := range wording.Notes(k) {
			notes = append(notes, k.Name+": "+text)
		}
		for _, s := range []*admin.LinkSide{k.Out, k.In} {
			if s == nil {
				continue
			}
			way := "to " + diagnosis.Destination(k)
			if s == k.In {
				way = "from " + k.Remote
			}
			state := app.StateText(s)
			if k.Paused != "" && s.State == admin.LinkRunning { // the nodes have yet to hear of it
				state = "pausing"
			}
			lag, retention := app.LagText(s, s == k.Out), app.RetentionText(s.Retention)
			if diagnosis.Stopped(k) {
				lag, retention = "-", "-"
			}
			t.Rows = append(t.Rows, []string{
				k.Name, k.Table, way, state, lag, units.Bytes(s.Bytes), units.Count(int64(s.Records)), units.Count(int64(s.Conflicts)),
				retention,
			})
			for _, text := range linkRemarks(k, s) {
				notes = append(notes, k.Name+" "+way+": "+text)
			}
		}
	}
	t.Note = strings.Join(notes, "\n")
	return t
}

// linkRemarks say what holds a side back, who paused it, and what went wrong last. They may be long, and have lines of their own.
func linkRemarks(k admin.Link, s *admin.LinkSide) (list []string) {
	if text := linkverdict.ThrottledText(s); text != "" {
		list = append(list, text)
	}
	if s.Sync.TotalBytes > 0 {
		list = append(list, "copied "+s.Sync.String())
	}
	if text := diagnosis.HeldBack(k, s); text != "-" {
		list = append(list, text)
	}
	if text := wording.Paused(k); text != "-" {
		list = append(list, "paused by "+quote.Printable(text))
	}
	if text := app.LastError(s); text != "-" {
		list = append(list, "last error: "+text)
	}
	return list
}

// linkDetail is what `pegasus link status LINK` prints.
type linkDetail struct{ admin.Link }

func (d linkDetail) Table() render.Table {
	rows := statusList{d.Link}.Table()
	out := [][]string{}
	for i, row := range rows.Rows {
		if i > 0 {
			out = append(out, []string{"", ""})
		}
		for j, cell := range row {
			out = append(out, []string{strings.ToLower(rows.Columns[j]), cell})
		}
	}
	for _, s := range []*admin.LinkSide{d.Out, d.In} {
		if s == nil {
			continue
		}
		var states []string
		for _, state := range slices.Sorted(maps.Keys(s.States)) {
			states = append(states, fmt.Sprintf("%d %s", s.States[state], state))
		}
		out = append(out, []string{"", ""}, []string{s.Name, strings.Join(states, ", ")})
		for _, r := range s.Reports {
			out = append(out, []string{"  partition " + strconv.Itoa(int(r.Partition)), reportText(r)})
		}
	}
	return render.Table{Rows: out, Note: rows.Note}
}

func reportText(r admin.LinkReport) string {
	parts := []string{r.State}
	if r.Throttled {
		parts = append(parts, "throttled")
	}
	if r.Node != 0 {
		parts = append(parts, fmt.Sprintf("node %d", r.Node))
	}
	if r.ReachedMicros != 0 {
		parts = append(parts, fmt.Sprintf("lag %.1f s", float64(r.LagMS)/1000), fmt.Sprintf("up to entry %d", r.Index))
	}
	if r.BehindEntries > 0 {
		parts = append(parts, fmt.Sprintf("backlog of %d entries", r.BehindEntries))
	}
	if r.HeldBytes > 0 {
		parts = append(parts, units.Bytes(r.HeldBytes)+" of log retained")
	}
	if r.Why != "" {
		parts = append(parts, r.Why)
	}
	if r.LastError != "" && r.LastError != r.Why {
		parts = append(parts, "last error: "+r.LastError)
	}
	return strings.Join(parts, ", ")
}

func newLinkStatusCmd(a *app.App) *cobra.Command {
	var watch bool
	var every time.Duration
	cmd := &cobra.Command{
		Use:     "status [LINK]",
		Aliases: []string{"ls", "list"},
		Short:   "Show the state and replication lag of links",
		Long: `Show the links and change feeds of the cluster at --meta. With LINK, also show each of
its partitions, and then what holds the link up and how to fix that. For that diagnosis the command
asks the linked clusters too; in JSON, pegasus cluster protection has it.

STATE is that of the worst partition. LAG is the replication lag, which is valid even without
writes: it bounds the writes that a failover would lose now, so compare it with your recovery point
objective (RPO). BYTES, RECORDS and CONFLICTS (resolved by last-write-wins) count from when the
current leaders started. RETENTION LEFT is how much more log the source can retain before the target
needs a resync. Notes show who paused a link, and its last error. A link that is throttled runs at
the rate of a Kafka quota.

Exits with status 10 if a link is neither running nor paused, if its credentials or timestamps
are refused, or if its table has two writers, none, or no write lease. That status is this cluster's
own view. pegasus status judges both ends.`,
		Example: "  pegasus link status\n  pegasus link status users-to-rome -o json\n  pegasus link status --watch",
		Args:    cobra.MaximumNArgs(1),
	}
	cmd.Flags().BoolVar(&watch, "watch", false, "refresh until interrupted")
	cmd.Flags().DurationVar(&every, "every", 2*time.Second, "refresh interval of --watch")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if every <= 0 {
			return app.Usagef("--every %s: want more than 0s", every)
		}
		name := ""
		if len(args) > 0 {
			name = args[0]
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			if !watch {
				healthy, err := printStatus(ctx, a, c, name)
				if err == nil && !healthy {
					err = app.ErrUnhealthy
				}
				return err
			}
			return watchStatus(ctx, a, c, name, every)
		})
	}
	return cmd
}

func printStatus(ctx context.Context, a *app.App, c app.Cluster, name string) (healthy bool, err error) {
	here, shown, err := ownSite(ctx, c, name)
	if err != nil {
		return false, err
	}
	var worst linkverdict.Severity
	var notes linkverdict.Digest
	found := map[string][]admin.Finding{}
	for _, d := range judgeLink(here, nil, name) {
		worst = max(worst, d.Severity())
		for _, f := range d.Findings {
			same := func(o admin.Finding) bool { return o.Code == f.Code && o.What == f.What && o.Fix == f.Fix }
			if !slices.ContainsFunc(found[d.Near.Name], same) {
				found[d.Near.Name] = append(found[d.Near.Name], f.API())
			}
			if f.Severity >= linkverdict.Warning && !f.FromReports { // the table shows those
				notes.Add(d.Near.Name, f.Summary)
			}
		}
	}
	for i := range shown {
		shown[i].Findings = found[shown[i].Name]
	}
	var view render.Tabler = shown
	if name != "" {
		view = linkDetail{shown[0]}
	}
	if a.Out.Form == render.FormTable && name != "" {
		if found, err := why(ctx, a, c, name, false); err == nil { // otherwise the notes say what this cluster knows
			return worst < linkverdict.Blocked, errors.Join(a.Out.Print(view), a.Out.Line(nil, ""), a.Out.Print(found))
		}
	}
	if a.Out.Form == render.FormTable {
		view = annotated{view, notes.Lines()}
	}
	defer printChoices(a, shown)
	return worst < linkverdict.Blocked, a.Out.Print(view)
}

// annotated puts lines before the notes of a table.
type annotated struct {
	render.Tabler
	lines []string
}

func (v annotated) Table() render.Table {
	t := v.Tabler.Table()
	t.Note = strings.TrimSpace(strings.Join(v.lines, "\n") + "\n" + t.Note)
	return t
}

// watchStatus prints the status again and again. An interrupt is its regular end, and a cluster that does not answer is news as well.
func watchStatus(ctx context.Context, a *app.App, c app.Cluster, name string, every time.Duration) error {
	for {
		if a.Out.Form == render.FormTable {
			fmt.Fprintf(a.Stdout, "\n%s\n", app.Stamp(time.Now()))
		}
		if _, err := printStatus(ctx, a, c, name); err != nil && ctx.Err() == nil {
			if _, ok := errors.AsType[*admin.RefusedError](err); ok {
				return err
			}
			fmt.Fprintf(a.Stderr, "pegasus: %s\n", app.Explained(err))
		}
		if retry.Sleep(ctx, every) != nil {
			return nil
		}
	}
}
