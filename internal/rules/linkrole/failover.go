package linkrole

import (
	"fmt"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Bounds of State.Reverted and State.Repeats. Disks that name an older failover fence a cluster off again.
const maxReverted, maxRepeats = 64, 16

// prepend returns a new list of at most limit numbers.
func prepend(first int64, rest []int64, limit int) []int64 {
	return append([]int64{first}, rest[:min(len(rest), limit-1)]...)
}

// OverrideFlag is the operator's override of R2 and R3.
const OverrideFlag = "--risk-two-writers"

// RiskError refuses a change that could leave two writers under a strict fence.
type RiskError struct {
	Link, Risk string
	// Unheard is set if a new answer of the other cluster may lift the refusal.
	AwaitsPeer bool
}

func (e *RiskError) Error() string {
	return fmt.Sprintf("link %s has a strict fence, and this risks TWO WRITERS: %s. If you know that no other cluster accepts "+
		"the table's writes, or will, add %s", e.Link, e.Risk, OverrideFlag)
}

// risk says why fencing off the other cluster of a link could leave two writers, "" if it cannot (R2).
func (t *Table) risk(k *Link) string {
	switch {
	case !k.strict() || k.HasFencedPeer() || k.Inbound == nil:
		return ""
	case k.IsActiveSource():
		return "cluster " + k.Remote + " may take over without this one, and cannot be asked whether it has"
	case k.FenceDoubt == unfenced:
		return "cluster " + k.Remote + " is not known to have the same fence, so it may write without a lease from here"
	case k.Witness != nil && !k.termsDiffer(): // it confirms the fence of only one of the two
	case k.NeedsFailback():
		return "cluster " + k.Remote + " has failed over from this one, and needs no write lease until the failback"
	case k.FenceDoubt != "" || leaves(k):
		return "cluster " + k.Remote + " has not confirmed the last switchover or failback, and may have been told to take over"
	}
	if k.PeerFacts != nil {
		for _, rival := range k.PeerFacts.Rivals {
			if t.with(rival.ID) == nil {
				return "cluster " + rival.Name + " may take over from " + k.Remote + " too, and has no link with this one"
			}
		}
	}
	return ""
}

// with returns a link with the cluster that has an id, or nil.
func (t *Table) with(id uint8) *Link {
	return t.find(func(k *Link) bool { return t.RemoteID(k.Remote) == id })
}

// MayFence returns the error that Fence would.
func (t *Table) MayFence(name string, override bool) error {
	k := t.Named(name)
	if k.Replaced {
		return admin.ReplacedError(k.Remote)
	}
	if k.Inbound == nil && !k.HasFencedPeer() {
		return notATarget(k)
	}
	if risk := t.risk(k); risk != "" && !override {
		return &RiskError{Link: name, Risk: risk}
	}
	return nil
}

// Fence fences off the other cluster of a link. A repeated failover gets a new number: on old disks,
// the other cluster has already failed the last one back.
func (t *Table) Fence(name, why string, override bool) error {
	if err := t.MayFence(name, override); err != nil {
		return err
	}
	if t.risk(t.Named(name)) != "" {
		why += " (" + OverrideFlag + ")"
	}
	number, k := t.nextFailover(), t.edit(name, "given up", why)
	if k.HasFencedPeer() {
		k.EarlierFailoverIDs = prepend(k.FailoverID, k.EarlierFailoverIDs, maxRepeats)
	} else { // cancels any failback owed here: the other cluster rolls back when it returns
		k.FenceReason, k.LastStepEnded, k.PeerFailoverID, k.ThirdFailover = why, false, 0, nil
	}
	k.FailoverID, k.RollbackCancelled = number, k.FailbackID != 0 // an earlier release may have made the first failover
	return nil
}

// nextFailover numbers a failover above all that this cluster knows of. The clock orders only
// failovers that two clusters made without knowing of each other's.
func (t *Table) nextFailover() int64 {
	number := t.Now.Unix()
	for _, k := range t.Links {
		number = max(number, k.FailoverID+1, k.PeerFailoverID+1, k.FailbackID+1, k.ReconciledFailoverID+1)
	}
	return number
}

// SetFence is Fence without an override, or lifts the fence: the last step of a failback.
func (t *Table) SetFence(name string, q *admin.GiveUp) error {
	if q.GivenUp {
		return t.Fence(name, Attribution(q.By, q.Why), false)
	}
	if k := t.Named(name); k.HasFencedPeer() && q.Number != 0 && q.Number != k.FailoverID {
		return fmt.Errorf("link %q has failed over again since this failback began: repeat pegasus site failback --link %[1]s", name)
	} else if k.HasFencedPeer() {
		t.unfence(t.edit(name, "given up", "no more, "+Attribution(q.By, q.Why)))
		t.failedBack(k)
	}
	return nil
}

// EndLastStep ends the last step of a consistent link whose source is fenced off. exact says that the table is
// at that step's point.
func (t *Table) EndLastStep(name string, exact bool) {
	k := t.edit(name, "finish", "the last step")
	if k.LastStepEnded, k.PreviousPointMicros = true, 0; exact {
		k.PreviousPointMicros = k.Point.Micros
	}
}

// unfence applies the other cluster again. It requires a new resync, which supersedes any requested before.
func (t *Table) unfence(k *Link) {
	if k.PeerIsLost() {
		k.FenceReason, k.ThirdFailover, k.EarlierFailoverIDs, k.LastStepEnded, k.SyncID = "", nil, nil, false, t.NextSyncID()
	}
}

// giveWay redirects the table's clients to the cluster that has failed over. It rolls back no rows.
func (t *Table) giveWay(k *Link, g *admin.GivenUp) {
	overruled := k.HasFencedPeer() && admin.Overrules(k.FailoverID, t.ID, g.Number, t.RemoteID(k.Remote))
	if !k.IsActiveSource() && !leaves(k) && !k.HasFencedPeer() || k.HasFailedBack(g.Number) || overruled {
		return
	}
	why := "it took over while this cluster was unreachable (" + g.Why + ")"
	if k.HasFencedPeer() {
		why += ", and overruled this cluster's own failover"
	}
	t.owe(t.setTurn(k.Name, metaapi.TurnGone, "", Attribution("cluster "+k.Remote, why)), max(g.Number, k.FailbackID+1))
}

// SetReplaced keeps R6. If the other cluster accepts this one again, the token does not return by itself.
func (t *Table) SetReplaced(name string, replaced bool) {
	k := t.edit(name, "hear", fmt.Sprintf("cluster %s has replaced this one: %t", t.Named(name).Remote, replaced))
	if k.Replaced = replaced; replaced && (k.IsActiveSource() || leaves(k) || k.HasFencedPeer()) {
		why := Attribution("cluster "+k.Remote, "it is linked with another cluster in place of this one")
		t.owe(t.setTurn(name, metaapi.TurnGone, "", why), k.FailbackID+1)
	}
}

// owe records the other cluster's failover in a changed link. That also ends a switchover to a third cluster.
func (t *Table) owe(k *Link, number int64) {
	k.PeerFailoverID = max(k.PeerFailoverID, number)
	k.doubt()
	t.unfence(k)
	for _, o := range t.Links {
		if o.Name != k.Name && leaves(o) {
			t.cede(o, "", k.TokenReason)
		}
	}
}

// RollBack starts a failback: this cluster rolls back the writes that the other one, which had fenced it
// off, never received.
func (t *Table) RollBack(name string, q *admin.Yield) error {
	old := t.Named(name)
	if old.Inbound == nil || old.Turn != metaapi.TurnGone {
		return fmt.Errorf("link %q: cannot roll back: the link must write to this cluster, and this cluster must redirect its "+
			"clients to the other one", name)
	}
	if old.HasFailedBack(q.Number) {
		return nil
	}
	k := t.edit(name, "yield", Attribution(q.By, q.Why))
	k.FailbackHistory = prepend(q.Number, old.reverted(), maxReverted)
	if k.doubt(); k.FailbackID < max(q.Number, k.PeerFailoverID) { // else the rollback for a higher number covers it
		k.FailbackID, k.RollbackCancelled, k.Resolution, k.DecidedFor = max(q.Number, k.FailbackID+1, k.PeerFailoverID), false, "", nil
		t.unfence(k)
		t.rolledBack(k)
	}
	return nil
}
