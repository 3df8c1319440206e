package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/linkplan"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// FailoverView is what `pegasus link failover` prints.
type FailoverView struct {
	Link   string `json:"link"`
	Lost   string `json:"lost"` // the cluster
	DryRun bool   `json:"dry_run,omitempty"`
	// Writable is how long it took until clients could write.
	Writable time.Duration `json:"writable_after_ns,omitempty"`
	// Oldest is the source's clock up to which everything is here in all partitions.
	Oldest     time.Time         `json:"complete_up_to,omitzero"`
	Partitions []handover.Origin `json:"partitions"`
	// Point is the consistent point that the table is at, or is brought to; zero = partitions are not of one moment.
	Point time.Time `json:"consistent_point,omitzero"`
	// Fence is for how long the lost cluster may still take writes: with a strict fence, this one waits until then.
	Fence time.Duration `json:"fence_ns,omitempty"`
	// Others is what is to become of the other clusters that got rows of the lost one.
	Others []string `json:"others,omitempty"`
	// ToCome is what else could be had of the lost cluster, or could have been; "" = nothing is known of.
	ToCome string `json:"to_come,omitempty"`

	torn bool // there is to be a Point
}

func (v FailoverView) Table() render.Table {
	t := render.Table{Columns: []string{"PARTITION OF " + v.Lost, "COMPLETE UP TO", "ENTRY"}, Right: []int{2}}
	seeding := false
	for _, o := range v.Partitions {
		entry := "-"
		if o.Index > 0 {
			entry = fmt.Sprint(o.Index)
		}
		t.Rows = append(t.Rows, []string{fmt.Sprint(o.Partition), o.Closed.Time().UTC().Format("2006-01-02 15:04:05.000"), entry})
		seeding = seeding || o.Seeding
	}
	t.Note = fmt.Sprintf("What clients of %s wrote after these moments may be missing.", v.Lost)
	if seeding {
		t.Note += " THE TABLE WAS BEING SEEDED ANEW: some rows are newer than that, and some that were deleted later may be there."
	}
	if !v.Point.IsZero() {
		t.Note = fmt.Sprintf("All partitions are as %s had them at its consistent point of %s. What was written later is missing.", v.Lost, app.StampMillis(v.Point))
	} else if v.torn {
		t.Note += " THE TABLE IS AT NO CONSISTENT POINT: a partition was seeded, and the others have not got there."
	}
	if v.DryRun {
		if v.Fence > 0 {
			t.Note += fmt.Sprintf(" Clients could write here after %s: until then %s may take writes, and the fence is strict.", v.Fence.Round(time.Second), v.Lost)
		}
		if v.ToCome != "" {
			t.Note += " More can be had: " + v.ToCome + "."
		}
		t.Note += " Nothing was done."
	} else {
		t.Note += fmt.Sprintf(" This cluster takes writes since %s after the command.\nWhen %s is back it takes none: pegasus link failback %s brings it up to date.",
			v.Writable.Round(time.Millisecond), v.Lost, v.Link)
	}
	for _, text := range v.Others {
		t.Note += "\n" + text
	}
	return t
}

func newLinkFailoverCmd(a *app.App) *cobra.Command {
	var why string
	var force, now bool
	var dryRun, yes *bool
	cmd := &cobra.Command{
		Use:   "failover LINK",
		Short: "Have a target take writes because its source is lost",
		Long: `Have the target of a link (--meta) take writes because its source is lost. What Kafka still has of the source is applied first. Then it is
said up to which moment each partition has everything: what was written later may be missing. Nothing more of the source is
taken from then on, however late it comes.

When the source is back it asks, and takes no writes of clients: failback brings it up to date. A source that answers is handed
over by link switch, which loses nothing. --force is for one that answers here and not its clients: they may write there until it
has heard that it was given up.

Where three clusters exchange a table, do this at both that are left. With the second one each gets what the other had of the source.`,
		Example: "  pegasus link failover users-to-rome --meta 10.2.0.1:34601 --dry-run\n  pegasus link failover users-to-rome --meta 10.2.0.1:34601 --why \"paris is under water\"",
		Args:    cobra.ExactArgs(1),
	}
	dryRun, yes = app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.Flags().StringVar(&why, "why", "", "the reason, shown by status")
	access := accessFlags(cmd, "this cluster's nodes, if they ask for one")
	cmd.Flags().BoolVar(&force, "force", false, "also if the source still answers")
	cmd.Flags().BoolVar(&now, "now", false, "go without what is still to come: a backlog in Kafka, what waits behind a pause, a bulk load")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			f, err := openFailover(ctx, a, c, args[0], why, *access)
			if err != nil {
				return err
			}
			err = failover(ctx, a, f, force, now, *dryRun, *yes)
			return errors.Join(err, f.end.nodes.Close())
		})
	}
	return cmd
}

// failoverOf is the target of a link whose source is lost.
type failoverOf struct {
	end  *linkEnd
	in   *links.InboundConfig
	from admin.Remote
}

func openFailover(ctx context.Context, a *app.App, c app.Cluster, name, why string, access linkplan.Access) (*failoverOf, error) {
	info, err := c.Info(ctx)
	if err != nil {
		return nil, err
	}
	f := &failoverOf{end: &linkEnd{name: info.Name, id: info.ID, control: c, why: why}}
	if f.end.link, err = c.Link(ctx, name); err != nil {
		return nil, err
	}
	if f.end.link.Inbound == nil {
		return nil, app.Preconditionf("link %s brings nothing to cluster %s: ask at its target (--meta)", name, info.Name)
	}
	if f.in, err = links.ParseInboundConfig(f.end.link.Inbound.Config); err != nil {
		return nil, err
	}
	if f.from, err = remoteOf(ctx, c, f.end.link.RemoteID); err != nil {
		return nil, err
	}
	return f, f.end.reachNodes(ctx, admin.Remote{}, a.Client.Meta, access)
}

func (f *failoverOf) held(ctx context.Context) ([]handover.Origin, error) {
	heads, err := f.end.Heads(ctx, false)
	if err != nil {
		return nil, err
	}
	return f.lost().Held(heads)
}

func (f *failoverOf) lost() *handover.Table {
	return &handover.Table{Cluster: f.in.Source.ID, ID: f.in.SourceTableID, Partitions: f.in.SourcePartitions}
}

// lookPatience is how long a source may take to show that it is there.
const lookPatience = 2 * time.Second

// settleLimit bounds how long a source is waited for that goes on sending.
const settleLimit = 6 * time.Second

func failover(ctx context.Context, a *app.App, f *failoverOf, force, now, dryRun, yes bool) error {
	began, name := time.Now(), f.end.link.Name
	look, cancel := context.WithTimeout(ctx, lookPatience)
	defer cancel()
	if admin.Reach(look, f.from.Meta) == nil && !force && !dryRun {
		return app.Preconditionf("cluster %s answers: pegasus link switch %s loses nothing. --force, if its clients cannot reach it or it has lost its rows", f.from.Name, name)
	}
	held, err := drain(ctx, a, f, f.held, !now && !dryRun)
	if err != nil {
		return err
	}
	toCome, err := f.toCome(ctx, began)
	if err != nil {
		return err
	}
	if toCome != "" && !now && !dryRun {
		return app.Preconditionf("%s. --now goes without it", toCome)
	}
	v := FailoverView{Link: name, Lost: f.from.Name, DryRun: dryRun, Partitions: held, ToCome: toCome}
	if p := f.end.link.Point; p != nil {
		v.Point = later(p.At, p.To)
		v.torn = v.Point.IsZero()
	}
	oldest := hlc.MaxTimestamp
	for _, o := range held {
		oldest = min(oldest, o.Closed)
	}
	v.Oldest = oldest.Time().UTC()
	if role := f.end.link.Role; role != nil {
		v.Fence = time.Duration(role.GrantedMS) * time.Millisecond
	}
	if dryRun {
		return a.Out.Print(v)
	}
	upTo := app.StampMillis(v.Oldest)
	if v.torn {
		upTo += ", in some partitions to later moments: the table is at no consistent point"
	} else if !v.Point.IsZero() {
		upTo = "its consistent point of " + app.StampMillis(v.Point)
	}
	question := fmt.Sprintf("give cluster %s up, and take writes with what it wrote up to %s", f.from.Name, upTo)
	if err := a.Confirm(ctx, yes, question, name); err != nil {
		return err
	}
	if err := takeOver(ctx, a, f); err != nil {
		return fmt.Errorf("%w. Do it again: it goes on where it is", err)
	}
	v.Writable = time.Since(began)
	if v.Others, err = levelOthers(ctx, a, f); err != nil {
		return errors.Join(a.Out.Print(v), fmt.Errorf("the table takes writes, but the other clusters that got rows of %s are not made equal: %w. Do it again", v.Lost, err))
	}
	return a.Out.Print(v)
}

// levelOthers has the clusters that are left get what each other has of the lost one: none of them passes on what another has written. Each looks after it
// has ended the lost one's streams. So who looks last finds that the others have as well.
func levelOthers(ctx context.Context, a *app.App, f *failoverOf) (said []string, err error) {
	list, err := f.end.control.Links(ctx)
	if err != nil {
		return nil, err
	}
	for i := range list {
		k := &list[i]
		if k.TableID != f.end.link.TableID || k.RemoteID == f.from.ID || k.Inbound == nil || k.GivenUp != "" {
			continue
		}
		text, err := levelOther(ctx, a, f, k)
		if err != nil {
			return said, fmt.Errorf("cluster %s: %w", k.Remote, err)
		}
		if text != "" {
			said = append(said, text)
		}
	}
	return said, nil
}

func levelOther(ctx context.Context, a *app.App, f *failoverOf, k *admin.Link) (said string, err error) {
	far, err := remoteOf(ctx, f.end.control, k.RemoteID)
	if err != nil {
		return "", err
	}
	cfg := a.Client
	cfg.Meta = far.Meta
	c, err := a.Connect(cfg)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	there, err := c.Link(ctx, k.Name)
	if err != nil {
		return "", err
	}
	list, err := c.Links(ctx)
	if err != nil {
		return "", err
	}
	for i := range list {
		lost := &list[i]
		if lost.TableID != there.TableID || lost.RemoteID != f.from.ID || lost.Inbound == nil {
			continue
		}
		if lost.GivenUp == "" {
			return fmt.Sprintf("Cluster %s still takes what %s sends, and may have more of it: pegasus link failover %s there makes the two equal.", far.Name, f.from.Name, lost.Name), nil
		}
		why := "cluster " + f.from.Name + " was given up"
		if err := f.end.control.SeedLink(ctx, k.Name, operator(), why); err != nil {
			return "", err
		}
		if there.Inbound != nil {
			err = c.SeedLink(ctx, k.Name, operator(), why)
		}
		return fmt.Sprintf("Cluster %s gave %s up as well: each gets what the other had of it.", far.Name, f.from.Name), err
	}
	return "", nil
}

// takeOver stops to hear the source, ends its streams, and opens the table. To repeat it does no harm.
func takeOver(ctx context.Context, a *app.App, f *failoverOf) error {
	c, name := f.end.control, f.end.link.Name
	if err := c.GiveUp(ctx, name, true, operator(), f.end.why); err != nil {
		return err
	}
	if err := endStep(ctx, a, f); err != nil {
		return err
	}
	k, err := c.Link(ctx, name)
	if err != nil {
		return err
	}
	lost := f.lost()
	lost.Seed = k.Seed
	if err := lost.End(ctx, f.end.nodes, f.end.table.ID, f.end.table.Partitions); err != nil {
		return err
	}
	if err := endLoads(ctx, a, f); err != nil {
		return err
	}
	if err := outlast(ctx, a, f); err != nil {
		return err
	}
	if err := f.end.Turn(ctx, metaapi.TurnServing, metaapi.AnyTurn...); err != nil {
		return err
	}
	return f.await(ctx, func(h *export.Header) bool { return h.ReadOnly == "" })
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// A target that goes by consistent points is watched for pointLimit at a time, and is at the newest one that Kafka has if nothing has changed for
// pointSettled: nodes and the control plane tell each other once a second.
const (
	pointSettled = 4 * time.Second
	pointLimit   = 20 * time.Second
	pointPoll    = 200 * time.Millisecond
	stepLimit    = time.Minute
)

// settlePoint waits until the table is at the last consistent point that Kafka has of the lost source, where the link goes by such points.
func (f *failoverOf) settlePoint(ctx context.Context) error {
	began, since, last := time.Now(), time.Now(), f.end.link.Point
	for last != nil {
		k, err := f.end.control.Link(ctx, f.end.link.Name)
		if err != nil || k.Point == nil {
			return err
		}
		f.end.link = k
		if p := k.Point; p.At != last.At || p.To != last.To || p.More {
			last, since = p, time.Now()
		}
		if last.To.IsZero() && time.Since(since) >= pointSettled || time.Since(began) >= pointLimit {
			return nil
		}
		if err := app.Pause(ctx, pointPoll); err != nil {
			return err
		}
	}
	return nil
}

// endStep waits until the table has got to the consistent point that it was on its way to when the source was given up.
func endStep(ctx context.Context, a *app.App, f *failoverOf) error {
	defer a.Waiting("until the table is at a consistent point")()
	for began := time.Now(); ; {
		k, err := f.end.control.Link(ctx, f.end.link.Name)
		if err != nil || k.Point == nil || !k.Point.Ending {
			return err
		}
		if time.Since(began) > stepLimit {
			return fmt.Errorf("the table does not get to its consistent point of %s: %s. If it cannot, as Kafka is lost as well: apply the link here with mode: fresh. Then its partitions are not of one moment",
				app.StampMillis(k.Point.To), k.Point.Waits)
		}
		if err := app.Pause(ctx, pointPoll); err != nil {
			return err
		}
	}
}

// outlast waits until the lost cluster takes no more writes by the word of this one, where the fence is strict.
func outlast(ctx context.Context, a *app.App, f *failoverOf) error {
	defer a.Waiting("until cluster " + f.from.Name + " takes no more writes: the fence is strict")()
	for {
		k, err := f.end.control.Link(ctx, f.end.link.Name)
		if err != nil || k.Role == nil || k.Role.GrantedMS == 0 {
			return err
		}
		if err := app.Pause(ctx, time.Duration(k.Role.GrantedMS)*time.Millisecond); err != nil {
			return err
		}
	}
}

// await asks the nodes until every partition is so.
func (f *failoverOf) await(ctx context.Context, ok func(h *export.Header) bool) error {
	for {
		heads, err := f.end.Heads(ctx, true)
		left := 0
		for i := range heads {
			if !ok(&heads[i]) {
				left++
			}
		}
		if err == nil && left == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

func newLinkFailbackCmd(a *app.App) *cobra.Command {
	var why string
	var dryRun, yes *bool
	cmd := &cobra.Command{
		Use:   "failback LINK",
		Short: "Bring a cluster up to date that is back after a failover",
		Long: `Bring a cluster up to date that is back after a failover. It takes no writes of clients since it has heard that it was given up. Only what
differs is moved. Rows that it had taken and the other cluster never got give way; they are kept in files in the folder lost/ of
the data directories of its nodes, one row a line as JSON.

Afterwards the link is as it was, and the cluster that took over goes on taking the writes: pegasus link switch turns that back. It
can be asked at either cluster, and done again when it was interrupted.`,
		Example: "  pegasus link failback users-to-rome\n  pegasus link switch users-to-rome",
		Args:    cobra.ExactArgs(1),
	}
	dryRun, yes = app.DryRunFlag(cmd), app.YesFlag(cmd)
	cmd.Flags().StringVar(&why, "why", "", "the reason, shown in the log")
	access := accessFlags(cmd, "both clusters' nodes, where the one that the links name is not here")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) (err error) {
			ends, err := findLinkEnds(ctx, a, c, args[0], why, *access)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, ends.close()) }()
			back, serving := ends.here, ends.there
			// Either may have given the other one up: what was done last counts.
			if back.link.GivenUp != "" && (serving.link.GivenUp == "" || back.link.GivenUps > serving.link.GivenUps) {
				back, serving = serving, back
			}
			if serving.link.GivenUp == "" {
				return app.Preconditionf("neither %s nor %s was given up by link %s: there is nothing to bring back", back.name, serving.name, args[0])
			}
			if back.link.Inbound == nil {
				return app.Preconditionf("link %s goes one way. Turn it round in its file (from: %s, to: %s, direction: standby, mode: fresh, on_existing: merge), apply that with --all, and do this again",
					args[0], serving.name, back.name)
			}
			question := fmt.Sprintf("bring cluster %s up to date with %s: DELETE or roll back the rows of table %s that %s never received (%s)",
				back.name, serving.name, back.link.Table, serving.name, savedHint(back.link.Table))
			return a.Change(*dryRun, question, func() error {
				if err := a.Confirm(ctx, *yes, question, args[0]); err != nil {
					return err
				}
				return failback(ctx, a, back, serving)
			})
		})
	}
	return cmd
}

// level says whether a cluster has what the others that are left had of the one that is back, which gives way to what it has.
func level(ctx context.Context, serving, back *linkEnd) error {
	list, err := serving.control.Links(ctx)
	if err != nil {
		return err
	}
	heads, err := serving.Heads(ctx, false)
	if err != nil {
		return err
	}
	for i := range list {
		k := &list[i]
		if k.TableID != serving.link.TableID || k.RemoteID == back.id || k.Inbound == nil || k.GivenUp != "" {
			continue
		}
		for _, h := range heads {
			if slices.ContainsFunc(h.Seeds, func(s stream.Seeding) bool { return s.Source.Cluster == k.RemoteID && (!s.Done || s.Number < k.Seed) }) {
				return app.Preconditionf("cluster %s does not have everything yet that %s had of %s: wait until link %s runs there, or remove it if %s is lost as well",
					serving.name, k.Remote, back.name, k.Name, k.Remote)
			}
		}
	}
	return nil
}

// failback seeds the cluster that is back, and then has the other one hear it again.
func failback(ctx context.Context, a *app.App, back, serving *linkEnd) error {
	for _, end := range []*linkEnd{back, serving} {
		if end.link.Paused != "" {
			return app.Preconditionf("link %s is paused at cluster %s: pegasus link resume %s there", end.link.Name, end.name, end.link.Name)
		}
	}
	if err := level(ctx, serving, back); err != nil {
		return err
	}
	if err := back.Turn(ctx, metaapi.TurnGone, metaapi.AnyTurn...); err != nil { // unless it knows
		return err
	}
	if err := serving.Turn(ctx, metaapi.TurnServing, metaapi.AnyTurn...); err != nil { // its failover may have been interrupted
		return err
	}
	if err := back.control.Yield(ctx, back.link.Name, serving.link.GivenUps, operator(), back.why); err != nil {
		return err
	}
	if err := awaitSeeds(ctx, a, back, serving, serving.link.GivenUps); err != nil {
		return err
	}
	if err := serving.control.GiveUp(ctx, serving.link.Name, false, operator(), "it is back"); err != nil {
		return err
	}
	return awaitSeeds(ctx, a, serving, back, 0)
}

// awaitSeeds waits until a cluster has been seeded from the other and takes its stream again.
func awaitSeeds(ctx context.Context, a *app.App, to, from *linkEnd, yield int64) error {
	bar := a.Progress(fmt.Sprintf("%s gets what %s has", to.name, from.name), int64(to.table.Partitions))
	defer bar.Done()
	for seen := 0; ; {
		heads, err := to.Heads(ctx, true)
		done := 0
		for i := range heads {
			if seededFrom(&heads[i], to, from, yield) {
				done++
			}
		}
		bar.Add(int64(max(0, done-seen)))
		if seen = max(seen, done); err == nil && done == len(heads) {
			return nil
		}
		if k, err := to.control.Link(ctx, to.link.Name); err == nil && k.In != nil && k.In.State == metaapi.LinkDiverged {
			return app.Preconditionf("%s holds rows that %s has lost: decide as pegasus link why %s says, and repeat this", to.name, from.name, k.Name)
		}
		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// seededFrom says whether a partition is seeded from all of the other cluster's partitions that have rows for it.
func seededFrom(h *export.Header, to, from *linkEnd, yield int64) bool {
	shape := position.Shape{Sources: from.table.Partitions, Targets: to.table.Partitions}
	for _, p := range shape.Held(h.Partition) {
		of := stream.PartitionOf{Cluster: from.id, Table: from.table.ID, Partition: p}
		in := slices.IndexFunc(h.Inbound, func(in export.Inbound) bool { return in.Source == of })
		seed := slices.IndexFunc(h.Seeds, func(s stream.Seeding) bool { return s.Source == of })
		if in < 0 || h.Inbound[in].Position.Ended() || seed < 0 || !h.Seeds[seed].Done || h.Seeds[seed].Yield < yield {
			return false
		}
	}
	return true
}
