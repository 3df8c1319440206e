package linkrole

import (
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// MaxLease bounds a write lease, which a failover must wait out.
const MaxLease = time.Hour

// Edit describes an operator's request to change or remove links.
type Edit struct {
	Since   time.Time // when it arrived; older answers of peers prove nothing
	DryRun  bool      // no peer was asked to release its fence
	Applied []string  // the links of the file; others are left over from an earlier one
	// Override allows the changes that would be refused; see OverrideFlag. The caller asks the peers first.
	Override bool
	// SameSources says that a source with another name was only renamed.
	SameSources bool
	// Resume and DecidedFor are those of admin.LinkSet.
	Resume     map[string]bool
	DecidedFor map[string]admin.SourceHistory
}

// Apply adds a link, or changes its configuration. open is the OpenFailover of the table's last link with
// that cluster, which the caller then forgets. The caller ends the edit with EndEdit.
func (t *Table) Apply(part admin.LinkPart, table int32, open *admin.OpenFailover, e Edit) error {
	old := t.Named(part.Name)
	if old == nil {
		t.abandon(part.Remote, 0)
		old = new(Link)
		if open != nil && e.resumes(&part, open) {
			old.State = t.resumed(open)
		}
		old.CreatedUnix = t.Now.Unix()
	}
	k := t.put(Link{LinkPart: part, State: old.State})
	k.TableID, k.ChangedUnix, k.LongestLeaseMS = table, t.Now.Unix(), max(k.LongestLeaseMS, k.RoleMS)
	if k.Inbound != nil && old.Inbound == nil {
		k.SyncID = t.NextSyncID()
		k.FirstSyncID = k.SyncID
	}
	if k.Witness != nil && old.LeaseTerms().Witness != k.Witness.ID {
		k.WitnessEnrolment = t.NextSyncID()
	}
	if k.Inbound == nil || old.Inbound == nil || old.Remote != k.Remote || old.Inbound.Source != k.Inbound.Source && !e.SameSources {
		k.Point, k.PreviousPointMicros, k.Resolution, k.ThirdFailover = nil, 0, "", nil
	}
	if k.ReadOnly != old.ReadOnly { // clients may write rows that the decision did not cover
		k.Resolution = ""
	}
	if t.applyFence(old, k, e); old.LeaseTerms() != k.LeaseTerms() {
		t.reorderTargets()
	}
	if old.HasFencedPeer() && !old.HoldsToken() && old.Inbound != nil && k.Inbound == nil {
		return fmt.Errorf("link %q: its failover is unfinished, and needs this cluster to be a target: first repeat pegasus site failover --link %[1]s", k.Name)
	}
	if promoted(k) && !k.HasFencedPeer() && old.Stream != nil && k.Stream == nil && t.Writer() {
		return fmt.Errorf("link %q: this cluster accepts the table's writes, and would stop duplicating them: "+
			"first run pegasus site switch --link %s --to %s", k.Name, k.Name, old.Remote)
	}
	return nil
}

// applyFence keeps R2 and R3 when the configuration changes from old to k.
func (t *Table) applyFence(old, k *Link, e Edit) {
	switch {
	case !k.strict():
		if old.strict() {
			k.FenceDoubt = lingering
		}
	case !old.strict() || old.Remote != k.Remote || dropsWitness(old, k):
		if k.FenceDoubt = unfenced; !e.DryRun {
			t.Session(k.Name).changed = t.Now
		}
	}
	if k.AwaitsUnfencing { // the new file decides again, below or in EndEdit
		k.Turn, k.TokenReason, k.Ceded, k.AwaitsUnfencing = "", "", false, false
	}
	if old.reliedOn() && k.strict() && old.HoldsToken() != k.HoldsToken() {
		k.Turn, k.TokenChangedUnix, k.TokenReason = metaapi.TurnServing, t.Now.Unix(), "the links file: under a strict fence, only a switchover moves the writes"
		if !old.HoldsToken() {
			k.Turn, k.Ceded = metaapi.TurnGone, true
		}
	}
}

// reorderTargets forgets which targets defer to others, because a new fence may change their order (R2).
func (t *Table) reorderTargets() {
	for _, k := range t.Links {
		if k.PeerFacts != nil && len(k.PeerFacts.Defers) > 0 {
			facts := *k.PeerFacts
			facts.Defers = nil
			t.put(*k).PeerFacts = &facts
		}
	}
}

// reliedOn reports whether either cluster may rely on a strict fence to keep this one from writing beside the other.
func (k *Link) reliedOn() bool { return k.strict() || k.AwaitsUnfencing || k.withholdsLease() }

// withholdsLease reports whether this standby has dropped a strict fence that the other cluster may still have.
func (k *Link) withholdsLease() bool {
	return !k.strict() && k.FenceDoubt == lingering && !k.HoldsToken()
}

func dropsWitness(old, k *Link) bool { return old.Witness != nil && k.Witness == nil }

// Remove removes this cluster's part of a link. The caller ends the edit with EndEdit.
func (t *Table) Remove(name string) {
	removed := t.Named(name)
	remote := removed.Remote
	if t.Links = t.without(name); removed.HasFencedPeer() && t.with(t.RemoteID(remote)) == nil {
		t.abandon(remote, removed.FailoverID)
	}
	t.drop(removed)
	for _, k := range t.Links {
		if k.ThirdFailover != nil && k.ThirdFailover.By == remote && t.with(t.RemoteID(remote)) == nil {
			t.unfence(t.edit(k.Name, "follow", "no more: link "+name+" is removed"))
		}
	}
}

// EndEdit keeps R3 for an edit that has begun with the links before. It keeps read-only what must wait for
// a peer, applies the override, and returns the refusals.
func (t *Table) EndEdit(before Links, e Edit) (refusals []*RiskError) {
	for _, old := range before {
		if !old.reliedOn() {
			continue
		}
		k := t.Named(old.Name)
		if k != nil && k.Remote != old.Remote {
			k = nil
		}
		if k != nil && !k.strict() && before.blocks(old) && !t.blocks(k) {
			k = t.deferOpening(k)
		}
		risk, unheard := t.riskOfEdit(old, k, e)
		if k != nil && k.strict() && before.blocks(old) && !t.blocks(k) && !slices.Contains(e.Applied, k.Name) {
			risk, unheard = "with a one-way link in each direction, this cluster would write beside "+k.Remote, false
		}
		// A writer whose peer has removed the link first gets no lease, and may have been replaced.
		heard := t.Session(old.Name).heard
		if risk == "" && k == nil && !old.HasFencedPeer() && (!before.Writer() || heard.Link == nil && !heard.strict()) {
			risk = t.riskOfOpening(old)
		}
		if risk != "" && e.Override {
			t.override(old, k, risk)
		} else if risk != "" {
			refusals = append(refusals, &RiskError{Link: old.Name, Risk: risk, AwaitsPeer: unheard})
		}
	}
	return refusals
}

// deferOpening keeps this cluster from writing until the other one has dropped the strict fence too.
func (t *Table) deferOpening(k *Link) *Link {
	why := "read-only here until cluster " + k.Remote + " has dropped the strict fence too"
	k = t.edit(k.Name, "wait", why)
	k.Turn, k.TokenChangedUnix, k.TokenReason, k.Ceded, k.AwaitsUnfencing = metaapi.TurnGone, t.Now.Unix(), "the links file: "+why, true, true
	return k
}

// endDeferral gives the link its state of the file, once the other cluster has the link without a strict fence.
func (t *Table) endDeferral(k *Link, w PeerState) {
	if k.AwaitsUnfencing && !k.failedOver() && !w.strict() && w.Fence == nil && !k.removedThere(w) {
		t.setTurn(k.Name, "", "", "cluster "+k.Remote+" has dropped the strict fence")
	}
}

// removedThere reports whether the other cluster has had the link, and has removed it.
func (k *Link) removedThere(w PeerState) bool {
	return k.PeerFacts != nil && w.Link == nil && w.Terms != nil && !w.strict()
}

// override lets a risky change from old to k pass. The operator vouches that the other cluster is stopped.
func (t *Table) override(old, k *Link, risk string) {
	t.Changes = append(t.Changes, admin.LinkChange{Kind: "link", Name: old.Name, Action: "override", What: "risks TWO WRITERS: " + risk})
	if k != nil && (!k.strict() || dropsWitness(old, k) && !k.HoldsToken()) {
		t.put(*k).FenceDoubt = ""
	}
}

// riskOfOpening judges the removal of a link that keeps this cluster from writing. The two tables are
// independent only if no third cluster still connects them. One of an earlier release does not say.
func (t *Table) riskOfOpening(removed *Link) string {
	o := t.find(func(o *Link) bool { return o.PeerFacts == nil || t.partners(o, removed) })
	if o == nil || !t.Writer() || t.with(t.RemoteID(removed.Remote)) != nil {
		return ""
	}
	return fmt.Sprintf("this cluster would accept writes beside %s, and both may be linked with %s; first remove the link between %[1]s and %[2]s, "+
		"or run pegasus link rm %[3]s here", removed.Remote, o.Remote, o.Name)
}

// riskOfEdit judges the change of a strict link to k, which is nil if the link is removed.
func (t *Table) riskOfEdit(old, k *Link, e Edit) (risk string, unheard bool) {
	s, remote := t.Session(old.Name), "cluster "+old.Remote
	w := s.heard
	// If neither end has the token or is about to, either may remove the link first.
	unheld := w.Link != nil && !w.Link.Holds && !keepsToken(w.Link.Role, true) && w.Fence == nil && !leaves(old)
	switch {
	case k != nil && k.strict() && (!dropsWitness(old, k) || old.HoldsToken()):
	case old.HasFencedPeer() && (old.HoldsToken() || t.PeerLeaseLeft(old) == 0): // the other cluster gets no lease any more
	case old.HasFencedPeer():
		return "the failover is unfinished, and " + remote + " may still have a write lease", false
	case k != nil && t.blocks(k) && old.Witness == nil && t.risk(old) == "" && !old.HoldsToken(): // a failover still waits for the last lease
	case s.asked.Before(e.Since):
		return remote + " does not answer, and may accept writes or take over", true
	case old.HoldsToken() && (w.ActiveSource && old.Stream != nil || w.Fence != nil):
		return remote + " is set to accept writes too; see pegasus link status " + old.Name, false
	case old.HoldsToken() && k != nil && old.removedThere(w):
		return remote + " has removed the link, and may have taken over; apply the file there first", false
	case !old.HoldsToken() && w.strict() && k == nil && !unheld:
		return remote + " still has the link; run pegasus link rm " + old.Name + " there first", false
	case (old.HoldsToken() || old.Draining() || old.Witness != nil || k == nil) && w.strict() && w.Link != nil && !w.Link.Released && !e.DryRun:
		return remote + " has not confirmed the change, so its failover would still rely on the fence", true
	}
	return "", false
}

// BeginLeases gives the links that an edit has made strict their first lease, so that the writes go on.
// A table that was read-only, as after a switchover that a rebuilt control plane has forgotten, waits for
// the peer's answer.
func (t *Table) BeginLeases(before Links, wasWritable bool) {
	for _, k := range t.Links {
		if old := before.Named(k.Name); k.strict() && (old == nil || !old.strict()) && (wasWritable || !k.HoldsToken()) {
			t.Session(k.Name).Leases.Begin(t.terms(k), t.Now)
		}
	}
}

// CheckOlderRemoval keeps R3 for a cluster of release 0.3.0 or earlier, which removes any link. ask returns
// the other cluster's links.
func CheckOlderRemoval(k *admin.Link, override bool, ask func() (far []admin.Link, answers bool)) error {
	if override || k.TableRole != nil || k.RoleMS == 0 || k.HoldsToken() || k.HasFencedPeer() {
		return nil
	}
	mayWrite := func(far admin.Link) bool {
		return far.Name == k.Name && far.RoleMS > 0 && (far.HoldsToken() || far.Turn.Leaves() || far.HasFencedPeer())
	}
	if far, answers := ask(); answers && !slices.ContainsFunc(far, mayWrite) {
		return nil
	}
	return &RiskError{Link: k.Name, Risk: "cluster " + k.Remote + " may still have the link; run pegasus link rm " + k.Name + " there first"}
}
