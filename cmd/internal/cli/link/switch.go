package link

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/linkplan"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// linkEnd is one of the two clusters of a link, as who turns it needs it: a handover.Side.
type linkEnd struct {
	name    string // of the cluster
	id      uint8
	control app.Cluster
	link    admin.Link // as it was when it was looked at
	why     string
	run     string // of a switch, see admin.TurnQuery
	nodes   *direct.Cluster
	table   direct.Table
}

// Now implements handover.Side.
func (e *linkEnd) Now(ctx context.Context) (metaapi.Turn, error) {
	k, err := e.control.Link(ctx, e.link.Name)
	return metaapi.Turn(k.Turn), err
}

// Turn implements handover.Side.
func (e *linkEnd) Turn(ctx context.Context, turn metaapi.Turn, from ...metaapi.Turn) error {
	var list []admin.Turn
	for _, f := range from {
		list = append(list, admin.Turn(f))
	}
	err := e.control.TurnLink(ctx, e.link.Name, admin.TurnQuery{Turn: admin.Turn(turn), If: list, Run: e.run, By: operator(), Why: e.why})
	if err != nil {
		return fmt.Errorf("cluster %s: %w", e.name, err)
	}
	return nil
}

// Heads implements handover.Side.
func (e *linkEnd) Heads(ctx context.Context, refresh bool) ([]export.Header, error) {
	return e.nodes.Heads(ctx, e.table, refresh)
}

// serves says whether the cluster's clients may write, as far as the link goes.
func (e *linkEnd) serves() bool {
	return e.link.Turn == admin.TurnServing || e.link.Turn == "" && e.link.ReadOnly == ""
}

// leaves says whether a switch from there was begun, and has not ended.
func (e *linkEnd) leaves() bool { return metaapi.Turn(e.link.Turn).Leaves() }

// reachNodes finds the cluster's nodes, as r says that they are reached, at metas.
func (e *linkEnd) reachNodes(ctx context.Context, r admin.Remote, metas []string, access linkplan.Access) error {
	o, err := linkplan.Reach(r, access)
	if err != nil {
		return err
	}
	o.Name, o.Metas = e.name, metas
	if e.nodes, err = direct.Open(ctx, o); err != nil {
		return err
	}
	e.table, err = e.nodes.Table(ctx, e.link.Table)
	return err
}

// accessFlags are for what is asked of nodes directly.
func accessFlags(cmd *cobra.Command, whose string) *linkplan.Access {
	a := new(linkplan.Access)
	cmd.Flags().StringVar(&a.TokenFile, "token-file", "", "`FILE` with the token of "+whose)
	cmd.Flags().StringVar(&a.CAFile, "ca-file", "", "`FILE` with the authority for the certificates of the same: they are asked over TLS")
	return a
}

// linkEnds are both clusters of a link.
type linkEnds struct {
	here, there *linkEnd
}

func (l *linkEnds) close() (err error) {
	for _, e := range []*linkEnd{l.here, l.there} {
		if e != nil && e.nodes != nil {
			err = errors.Join(err, e.nodes.Close())
		}
	}
	if l.there != nil {
		err = errors.Join(err, l.there.control.Close())
	}
	return err
}

// findLinkEnds connects to both clusters of a link. What each asks of who comes to its nodes stands in the other's description of it.
func findLinkEnds(ctx context.Context, a *app.App, c app.Cluster, name, why string, access linkplan.Access) (_ *linkEnds, err error) {
	info, err := c.Info(ctx)
	if err != nil {
		return nil, err
	}
	out := &linkEnds{here: &linkEnd{name: info.Name, id: info.ID, control: c, why: why}}
	defer func() {
		if err != nil {
			err = errors.Join(err, out.close())
		}
	}()
	if out.here.link, err = c.Link(ctx, name); err != nil {
		return nil, err
	}
	far, err := remoteOf(ctx, c, out.here.link.RemoteID)
	if err != nil {
		return nil, err
	}
	cfg := a.Client
	cfg.Meta = far.Meta
	control, err := a.Connect(cfg)
	if err != nil {
		return nil, err
	}
	out.there = &linkEnd{name: far.Name, id: far.ID, control: control, why: why}
	if out.there.link, err = control.Link(ctx, name); err != nil {
		return nil, fmt.Errorf("cluster %s at %s: %w", far.Name, strings.Join(far.Meta, ", "), err)
	}
	back, err := remoteOf(ctx, control, info.ID)
	if err != nil {
		return nil, err
	}
	if err := out.here.reachNodes(ctx, back, a.Client.Meta, access); err != nil {
		return nil, err
	}
	return out, out.there.reachNodes(ctx, far, far.Meta, access)
}

// remoteOf finds what a cluster knows of another.
func remoteOf(ctx context.Context, c app.Cluster, id uint8) (admin.Remote, error) {
	list, err := c.Remotes(ctx)
	if err != nil {
		return admin.Remote{}, err
	}
	i := slices.IndexFunc(list, func(r admin.Remote) bool { return r.ID == id })
	if i < 0 {
		return admin.Remote{}, app.Preconditionf("it knows no cluster with id %d: pegasus link apply -f FILE --all", id)
	}
	return list[i], nil
}

// way decides which cluster hands over to which. to is the one that shall serve, "" = the one that does not.
func (l *linkEnds) way(to string) (source, target *linkEnd, err error) {
	a, b := l.here, l.there
	if to != "" && to != a.name && to != b.name {
		return nil, nil, app.Preconditionf("link %s connects %s and %s, and not %s", a.link.Name, a.name, b.name, to)
	}
	if b.leaves() {
		a, b = b, a
	}
	if a.leaves() { // a switch from there was interrupted
		if to == a.name {
			return nil, nil, app.Preconditionf("a switch to %s was interrupted: end it first, with --to %s", b.name, b.name)
		}
		return a, b, nil
	}
	switch {
	case to == "" && a.serves() && b.serves():
		return nil, nil, app.Usagef("both clusters take writes: which one shall go on? --to %s or --to %s", a.name, b.name)
	case to == a.name || to == "" && b.serves():
		a, b = b, a
	}
	return a, b, nil
}

// SwitchView is what `pegasus link switch` prints.
type SwitchView struct {
	Link   string `json:"link"`
	From   string `json:"from"`
	To     string `json:"to"`
	DryRun bool   `json:"dry_run,omitempty"`
	// Behind and BackBehind are how far each side was behind the other beforehand.
	Behind     time.Duration `json:"behind_ns"`
	BackBehind time.Duration `json:"back_behind_ns"`
	handover.Report
}

func (v SwitchView) Table() render.Table {
	round := func(d time.Duration) string { return d.Round(time.Millisecond).String() }
	rows := [][]string{{fmt.Sprintf("link %s: %s takes the writes now, and %s sends its clients there", v.Link, v.To, v.From)}}
	switch {
	case v.DryRun:
		rows = [][]string{
			{fmt.Sprintf("would do: have %s take the writes of link %s in place of %s. Nothing would be lost", v.To, v.Link, v.From)},
			{fmt.Sprintf("%s is behind by %s, and the way back by %s: clients would wait for about that long", v.To, round(v.Behind), round(v.BackBehind))},
		}
	case v.Gap > 0:
		rows = append(rows, []string{fmt.Sprintf("write gap: %s, of which %s until %s had everything. Nothing is lost", round(v.Gap), round(v.Drained), v.To)})
	}
	return render.Table{Rows: rows}
}

func newLinkSwitchCmd(a *app.App) *cobra.Command {
	var to, why string
	var within time.Duration
	cmd := &cobra.Command{
		Use:   "switch LINK",
		Short: "Have the other cluster take a table's writes, without losing any",
		Long: `Have the other cluster of a link take the table's writes, without losing any. The link goes both ways (direction: standby or
both). The cluster that serves takes no more writes; once the other has everything that was written, that one takes them,
and the first sends its clients there. How long nobody took writes is printed. Where the other does not get everything
within --within, all is as it was before. A switch that was interrupted is ended by doing it again: until then writes may be
refused. While a bulk load into the table is under way, there is no switch.

With direction: both, --to both lets both clusters take writes again.`,
		Example: "  pegasus link switch users-to-rome --dry-run\n  pegasus link switch users-to-rome --why \"new switches in paris\"",
		Args:    cobra.ExactArgs(1),
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.Flags().StringVar(&to, "to", "", "the `CLUSTER` that shall take writes; else the one that does not now")
	cmd.Flags().StringVar(&why, "why", "", "the reason, shown by status")
	access := accessFlags(cmd, "both clusters' nodes, where the one that the links name is not here")
	cmd.Flags().DurationVar(&within, "within", 10*time.Second, "how long writes may be refused before all is as it was")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) (err error) {
			ends, err := findLinkEnds(ctx, a, c, args[0], why, *access)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, ends.close()) }()
			for _, e := range []*linkEnd{ends.here, ends.there} {
				if e.link.GivenUp != "" {
					return app.Preconditionf("cluster %s has given the other one up, which has to get what it lacks first: pegasus link failback %s", e.name, args[0])
				}
			}
			if to == "both" {
				return a.Change(*dryRun, "let both clusters of link "+args[0]+" take writes", func() error { return ends.openBoth(ctx) })
			}
			source, target, err := ends.way(to)
			if err != nil {
				return err
			}
			return switchLink(ctx, a, source, target, within, *dryRun)
		})
	}
	return cmd
}

func switchLink(ctx context.Context, a *app.App, source, target *linkEnd, within time.Duration, dryRun bool) (err error) {
	if source.link.Inbound == nil || target.link.Inbound == nil {
		return app.Preconditionf("link %s goes one way, and what is written at %s would not come back: apply it with direction: standby first", source.link.Name, target.name)
	}
	v := SwitchView{Link: source.link.Name, From: source.name, To: target.name, DryRun: dryRun}
	if source.link.Turn == admin.TurnGone && target.link.Turn == admin.TurnServing {
		return a.Out.Print(app.Done{DryRun: dryRun, What: "nothing: " + target.name + " takes the writes of link " + source.link.Name + " already"})
	}
	if in, err := links.ParseInboundConfig(target.link.Inbound.Config); err != nil {
		return err
	} else if len(in.HashKeyPrefixes) > 0 {
		return app.Preconditionf("link %s carries only some rows (hash_key_prefixes): clients would miss the others at %s", source.link.Name, target.name)
	}
	source.run = rand.Text()
	opts := handover.Options{Source: source, Target: target, Within: within, Tell: func(what string) { fmt.Fprintln(a.Stderr, what) }}
	if v.Behind, v.BackBehind, err = handover.Check(ctx, opts); err != nil && (dryRun || !source.leaves()) { // else clients wait
		return behindError(err)
	}
	if !dryRun {
		if v.Report, err = handover.Run(ctx, opts); err != nil {
			return behindError(err)
		}
	}
	return a.Out.Print(v)
}

func behindError(err error) error {
	if errors.Is(err, handover.ErrBehind) {
		return app.WithCode(app.ExitPrecondition, err)
	}
	return err
}

// openBoth ends a switch of a link whose clusters both take writes.
func (l *linkEnds) openBoth(ctx context.Context) error {
	if why := cmp.Or(l.here.link.ReadOnly, l.there.link.ReadOnly); why != "" {
		return app.Preconditionf("only one cluster of link %s takes writes (%s): apply it with direction: both first", l.here.link.Name, why)
	}
	for _, e := range []*linkEnd{l.here, l.there} {
		if err := e.Turn(ctx, "", metaapi.AnyTurn...); err != nil {
			return err
		}
	}
	return nil
}
