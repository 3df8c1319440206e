package linkrole_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/meta/transcript"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

// TestTranscripts runs the files in testdata, whose README lists the commands. -rewrite regenerates the outputs.
func TestTranscripts(t *testing.T) {
	transcript.Walk(t, "testdata/*.txt", func(t *testing.T) func(transcript.Command) string {
		w := &world{t: t, now: time.Unix(1000, 0), clusters: map[string]*linkplane.Plane{}, cutOff: map[string]bool{}, shown: map[string]string{}}
		return func(c transcript.Command) string {
			if err := w.run(c); err != nil {
				return "refused: " + err.Error()
			}
			return w.describe()
		}
	})
}

const lease = 10 * time.Second

var clusterNames = []string{"1", "2", "3"}

// world has the control planes of one table.
type world struct {
	t        *testing.T
	now      time.Time
	clusters map[string]*linkplane.Plane
	cutOff   map[string]bool
	shown    map[string]string // the state of each end, as last printed
}

func (w *world) cluster(name string) *linkplane.Plane {
	if !slices.Contains(clusterNames, name) {
		w.t.Fatalf("cluster %q: want one of %s", name, clusterNames)
	}
	if w.clusters[name] == nil {
		w.clusters[name] = linkplane.New(name[0]-'0', func() time.Time { return w.now })
	}
	return w.clusters[name]
}

func (w *world) run(c transcript.Command) error {
	w.now = w.now.Add(time.Millisecond)
	switch c.Verb {
	case "apply":
		return w.apply(c)
	case "remove":
		if err := w.edit(w.cluster(c.Named["at"]), c, c.Args[:1]); err != nil {
			return err
		}
		delete(w.shown, c.Args[0]+" at "+c.Named["at"])
	case "cut-off", "reconnect":
		w.cutOff[c.Args[0]] = c.Verb == "cut-off"
	case "wait":
		d, err := time.ParseDuration(c.Args[0])
		testenv.Must(w.t, err)
		for range d / time.Second {
			w.now = w.now.Add(time.Second)
			w.poll()
		}
	default:
		return w.cluster(c.Named["at"]).Run(func(t *linkrole.Table) error { return w.transition(t, c) })
	}
	return nil
}

// poll lets each cluster ask the peers that it reaches.
func (w *world) poll() {
	for _, from := range clusterNames {
		for _, to := range clusterNames {
			if from != to && w.clusters[from] != nil && w.clusters[to] != nil && !w.cutOff[from] && !w.cutOff[to] {
				w.clusters[from].Ask(w.clusters[to])
			}
		}
	}
}

// apply stores what a links file gives each end of a link.
func (w *world) apply(c transcript.Command) error {
	source, target := c.Named["from"], c.Named["to"]
	direction := cmp.Or(c.Named["direction"], "standby")
	for _, end := range [][2]string{{source, target}, {target, source}} {
		if at := c.Named["at"]; at != "" && at != end[0] {
			continue
		}
		part := admin.LinkPart{Name: c.Args[0], Remote: end[1]}
		if end[0] == source || direction != "one-way" {
			part.Stream = new(admin.LinkStream)
		}
		if end[0] == target || direction != "one-way" {
			part.Inbound = &admin.LinkInbound{Points: c.Named["mode"] == "consistent"}
		}
		if end[0] == target && direction != "both" {
			part.ReadOnly = "a copy"
		}
		if c.Named["fence"] == "strict" {
			part.RoleMS = lease.Milliseconds()
		}
		if err := w.edit(w.cluster(end[0]), c, nil, part); err != nil {
			return err
		}
	}
	return nil
}

// edit changes links as a control plane does: if a strict fence is in the way, it asks the peer to release it.
func (w *world) edit(p *linkplane.Plane, c transcript.Command, remove []string, parts ...admin.LinkPart) error {
	e := linkrole.Edit{Since: w.now, Override: slices.Contains(c.Args, linkrole.OverrideFlag)}
	err := p.Edit(e, remove, parts...)
	if risk, ok := errors.AsType[*linkrole.RiskError](err); ok && risk.AwaitsPeer {
		session := p.Session(risk.Link)
		session.Releasing++
		w.poll()
		w.poll()
		session.Releasing--
		err = p.Edit(e, remove, parts...)
	}
	return err
}

var tokenMoves = map[string]admin.TurnQuery{
	"drain":      {Turn: admin.TurnLeaving},
	"drained":    {Turn: admin.TurnLeft},
	"redirect":   {Turn: admin.TurnGone},
	"promote":    {Turn: admin.TurnServing},
	"as-applied": {},
	"claim-mark": {Turn: admin.TurnGone, Claim: true},
	"claim-take": {Turn: admin.TurnServing, Claim: true},
}

// transition runs a command that is one write of a control plane.
func (w *world) transition(t *linkrole.Table, c transcript.Command) error {
	link := c.Args[0]
	k := t.Named(link)
	peer := w.cluster(k.Remote).Named(link)
	if q, ok := tokenMoves[c.Verb]; ok {
		q.Run, q.If = c.Named["run"], metaapi.AnyTurn
		if slices.Contains(c.Args, "late") { // the job has read the link before its first handover
			q.Epoch = t.Describe(link).TableRole.Epoch - k.Handovers
		}
		return t.MoveToken(link, &q)
	}
	switch c.Verb {
	case "fence":
		return t.Fence(link, "lost", slices.Contains(c.Args, linkrole.OverrideFlag))
	case "roll-back":
		return t.RollBack(link, &admin.Yield{Number: peer.FailoverID})
	case "lift-fence":
		return t.SetFence(link, &admin.GiveUp{Number: peer.FailbackID})
	case "resync":
		return t.Resync(link, new(admin.Because))
	case "resolve":
		return t.Resolve(link, &admin.Resolve{Resolution: metaapi.Resolution(c.Args[1])})
	case "choose-point": // as the control plane does when all partitions have a cut
		k.Point = &metaapi.LinkPoint{Micros: uint64(w.now.UnixMicro())}
	case "end-last-step":
		t.EndLastStep(link, true)
	case "replaced":
		t.SetReplaced(link, true)
	default:
		w.t.Fatalf("unknown command %s", c.Verb)
	}
	return nil
}

// describe prints each cluster's role, and then the ends of links that have changed since the last call.
func (w *world) describe() string {
	var roles, changes []string
	for _, name := range clusterNames {
		p := w.clusters[name]
		if p == nil {
			continue
		}
		role := name + " " + string(p.Role())
		if p.Writer() && slices.ContainsFunc(p.Links, (*linkrole.Link).NeedsLease) && !p.Table().LeaseEnd().After(w.now) {
			role += " without a lease"
		}
		roles = append(roles, role)
		for _, k := range p.Links {
			end, state := k.Name+" at "+name, strings.Join(describeLink(k), ", ")
			if w.shown[end] != state {
				w.shown[end] = state
				changes = append(changes, end+": "+state)
			}
		}
	}
	return strings.Join(append([]string{strings.Join(roles, " | ")}, changes...), "\n")
}

var tokenStates = map[linkrole.TokenState]string{
	linkrole.AsConfigured: "AsConfigured", linkrole.Promoted: "Promoted", linkrole.Draining: "Draining",
	linkrole.DrainingWithoutToken: "DrainingWithoutToken", linkrole.Drained: "Drained", linkrole.Redirecting: "Redirecting",
	linkrole.Claimed: "Claimed", linkrole.AwaitsFenceRemoval: "AwaitsFenceRemoval",
}

func describeLink(k *linkrole.Link) []string {
	facts := []string{tokenStates[k.Token]}
	add := func(is bool, fact string) {
		if is {
			facts = append(facts, fact)
		}
	}
	add(k.HoldsToken(), "holds the token")
	add(k.ExemptFromToken, "exempt from the token")
	add(k.HasFencedPeer(), fmt.Sprintf("has fenced the peer off in failover %d", k.FailoverID))
	add(k.NeedsFailback(), fmt.Sprintf("needs a failback for failover %d", k.PeerFailoverID))
	add(k.FailbackID != 0, fmt.Sprintf("rollback for failover %d", k.FailbackID))
	add(k.ThirdFailover != nil, "stopped by a third cluster's failover")
	add(k.FenceDoubt != "" && !k.HoldsToken(), "may not fail over yet")
	add(k.InLastStep(), "in its last step")
	add(k.SyncID != k.FirstSyncID, fmt.Sprintf("resync %d", k.SyncID))
	add(k.Resolution != "" && k.ResolutionSyncID == k.SyncID, "resolved: "+string(k.Resolution))
	add(k.PeerResync != nil, "the peer must resync")
	add(k.Unresolved != nil, "needs a decision")
	return facts
}
