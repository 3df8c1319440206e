package linkrole

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// PeerState is the part of a peer's answer that is about one link.
type PeerState struct {
	Fence        *admin.GivenUp // it has fenced off the asking cluster
	Lease        time.Duration  // granted, from the request
	ActiveSource bool           // see Link.Serving; only with a lease
	// Terms is nil if the peer does not know the asking cluster, or its release says nothing.
	Terms *admin.LeaseTerms
	// Link is nil if the peer lacks the link, or its release says nothing.
	Link *admin.LinkWord
}

// strict reports whether the peer has the link with a strict fence.
func (w PeerState) strict() bool { return w.Lease > 0 || w.Terms != nil && w.Terms.LeaseMS > 0 }

// PeerStateOf returns one link's part of an answer.
func PeerStateOf(all *admin.PeerWord, link string) PeerState {
	w := PeerState{Lease: millis(all.Roles[link]), ActiveSource: slices.Contains(all.Serving, link)}
	if g, is := all.GivenUp[link]; is {
		w.Fence = &g
	}
	if all.Terms != nil {
		w.Terms = new(all.Terms[link])
	}
	if k, is := all.Tables[link]; is {
		w.Link = &k
	}
	return w
}

// AddTo is the reverse of WordOn. The maps of all must exist.
func (w PeerState) AddTo(all *admin.PeerWord, link string) {
	if all.Tables[link] = *w.Link; w.Fence != nil {
		all.GivenUp[link] = *w.Fence
	}
	if w.Lease > 0 {
		all.Roles[link] = w.Lease.Milliseconds()
	}
	if w.ActiveSource {
		all.Serving = append(all.Serving, link)
	}
	if w.Terms.LeaseMS > 0 {
		all.Terms[link] = *w.Terms
	}
}

// AnswerPeer answers the other cluster of a link, and grants its write lease.
func (t *Table) AnswerPeer(name string) PeerState {
	k, s := t.Named(name), t.Session(name)
	w := PeerState{Terms: new(k.LeaseTerms()), Link: &admin.LinkWord{
		Role: t.Role(), Holds: k.HoldsToken(), Shared: t.shared(k), Claims: t.lacksToken(k),
		Releasing: s.Releasing > 0, Released: k.FenceDoubt == unfenced, Fences: maps.Clone(k.UnlinkedFailovers),
		FailedOver: k.failedOver(), Switching: leaves(k), AwaitsDiscard: t.any((*Link).awaitsDiscard),
		Difference: k.describeRows(new(admin.TableRole)).Difference(),
		PeerFacts:  admin.PeerFacts{WroteMicros: t.wrote(k), CreatedUnix: k.CreatedUnix, Version4: t.Version4, CutGroup: k.CutGroup(t.Version4)},
	}}
	if k.PeerFacts != nil {
		w.Link.Defers = k.PeerFacts.Rivals
	}
	if k.HasFencedPeer() {
		w.Fence = &admin.GivenUp{Number: k.FailoverID, Why: k.FenceReason}
	}
	if k.ThirdFailover == nil && s.Leases.Grant(t.terms(k), t.Now) {
		w.Lease, w.ActiveSource = millis(k.RoleMS), k.IsActiveSource()
	}
	for _, o := range t.Links {
		if o.Remote != k.Remote {
			t.describeThird(w.Link, k, o)
		}
	}
	return w
}

// describeThird tells the cluster of k about that of o.
func (t *Table) describeThird(w *admin.LinkWord, k, o *Link) {
	third := admin.ClusterRef{Name: o.Remote, ID: t.RemoteID(o.Remote)}
	set := func(m *map[uint8]int64, number int64) {
		if *m == nil {
			*m = map[uint8]int64{}
		}
		(*m)[third.ID] = number
	}
	if o.Inbound != nil || o.strict() || k.strict() {
		w.Partners = append(w.Partners, third)
	}
	if o.strict() && (t.blocks(o) || o.Stream != nil && !t.defers(o, k)) {
		w.Rivals = append(w.Rivals, third)
	}
	if o.Inbound != nil && !o.PeerIsLost() && t.peerWrites(o) && w.Role != admin.RoleWriter {
		w.Writer = &third
	}
	if o.HasFencedPeer() {
		set(&w.Fences, o.FailoverID)
	} else if lifted := max(o.FailoverID, k.RelayedFailbacks[third.ID]); lifted != 0 {
		set(&w.Lifted, lifted)
	}
	if o.FailbackID != 0 {
		set(&w.Reverted, o.FailbackID)
	}
	if o.ThirdFailover != nil && o.ThirdFailover.By == k.Remote && t.RefusesRows(o) { // else the writer's resync could miss late rows
		set(&w.Follows, o.ThirdFailover.ID)
	} else if t.wouldFollow(o) {
		set(&w.Follows, 0)
	}
}

// wrote returns the timestamp at which this cluster last handed the writes to another cluster than that of k.
func (ls Links) wrote(k *Link) (micros int64) {
	for _, o := range ls {
		if o.Remote != k.Remote {
			micros = max(micros, o.LastWriteMicros)
		}
	}
	return micros
}

// defers reports whether the target of o leaves a failover to that of k, and has confirmed that. A target that
// was never heard has no right to give up. One of release 0.3.0 knows no rivals, and keeps its right.
func (t *Table) defers(o, k *Link) bool {
	if o.PeerFacts == nil {
		return precedes(k, o) && o.FenceDoubt == unfenced
	}
	return precedes(k, o) && names(o.PeerFacts.Defers, t.RemoteID(k.Remote))
}

// precedes orders the targets of a table for a failover: the one with the witness, and then by age.
func precedes(a, b *Link) bool {
	if (a.Witness == nil) != (b.Witness == nil) {
		return a.Witness != nil
	}
	return cmp.Or(cmp.Compare(a.CreatedUnix, b.CreatedUnix), cmp.Compare(a.Name, b.Name)) < 0
}

// ApplyPeerState makes the transitions that follow from the answer to a request that was sent at asked. Once they
// are durable, the caller calls Heard.
func (t *Table) ApplyPeerState(name string, w PeerState, asked time.Time) {
	if asked.Before(t.Session(name).asked) { // a later answer has overtaken it
		return
	}
	current := !asked.Before(t.Session(name).changed)
	if w.Fence != nil && (w.Fence.CreatedUnix == 0 || w.Fence.CreatedUnix == t.Named(name).CreatedUnix) {
		t.giveWay(t.Named(name), w.Fence)
	}
	t.hearTerms(t.Named(name), w, current)
	if t.endDeferral(t.Named(name), w); w.Link == nil {
		if k := t.Named(name); k.PeerFacts != nil && k.PeerFacts.CutGroup != "" { // its group must not wait for it
			facts := *k.PeerFacts
			facts.CutGroup = ""
			t.edit(name, "hear", "cluster "+k.Remote+" lacks the link").PeerFacts = &facts
		}
		return
	}
	t.follow(t.Named(name), w)
	t.reconcile(t.Named(name), w.Link)
	if k := t.Named(name); k.PeerFacts == nil || !sameFacts(k.PeerFacts, &w.Link.PeerFacts) {
		t.edit(name, "hear", "the other links of cluster "+k.Remote).PeerFacts = &w.Link.PeerFacts
	}
	if current {
		t.settleWaiver(t.Named(name), w.Link)
	}
}

// WouldChange reports whether Hear would change a link. It changes nothing itself.
func (t *Table) WouldChange(name string, w PeerState, asked time.Time) bool {
	trial := t.Trial()
	trial.ApplyPeerState(name, w, asked)
	return !slices.Equal(trial.Links, t.Links)
}

// Trial returns a copy whose transitions have no effect.
func (t *Table) Trial() *Table {
	trial := *t
	trial.Cluster, trial.NextSyncID, trial.Changes = unchanged{t.Cluster}, func() int64 { return 0 }, nil
	return &trial
}

// unchanged hands out copies of a cluster's sessions.
type unchanged struct{ Cluster }

func (c unchanged) Session(link string) *Session { return new(*c.Cluster.Session(link)) }

func sameFacts(a, b *admin.PeerFacts) bool {
	return slices.Equal(a.Partners, b.Partners) && slices.Equal(a.Rivals, b.Rivals) && slices.Equal(a.Defers, b.Defers) &&
		maps.Equal(a.Lifted, b.Lifted) && a.WroteMicros == b.WroteMicros && a.CreatedUnix == b.CreatedUnix && a.Version4 == b.Version4 &&
		a.CutGroup == b.CutGroup
}

// RecordPeerState records an answer and its write lease.
func (t *Table) RecordPeerState(name string, w PeerState, asked time.Time) {
	k, s := t.Named(name), t.Session(name)
	if asked.Before(s.asked) {
		return
	}
	if s.heard, s.asked = w, asked; k.asksForLease() {
		s.Leases.FromPeer(t.terms(k), asked, w.Lease, w.ActiveSource)
	}
}

// hearTerms keeps R2 and writelease.W5. current says that the answer is newer than the link's last change.
func (t *Table) hearTerms(old *Link, w PeerState, current bool) {
	doubt := old.doubtAfter(w, current)
	differ := old.Witness != nil && w.Terms != nil && (old.PeerLeaseTerms == nil || *old.PeerLeaseTerms != *w.Terms)
	if doubt == old.FenceDoubt && !differ {
		return
	}
	k := t.edit(old.Name, "hear", "the fence of cluster "+old.Remote+" is "+cmp.Or(string(doubt), "confirmed"))
	if k.FenceDoubt = doubt; differ {
		k.PeerLeaseTerms = w.Terms
	}
	if differ || old.FenceDoubt == unfenced {
		if w.Terms != nil { // the peer has given itself a first lease of its own length
			k.LongestLeaseMS = max(k.LongestLeaseMS, min(w.Terms.LeaseMS, MaxLease.Milliseconds()))
		}
		t.Session(k.Name).Leases.PeerChanged(t.terms(k), t.Now)
	}
}

func (k *Link) doubtAfter(w PeerState, current bool) FenceDoubt {
	switch terms := w.Terms; {
	case !k.strict() && w.strict():
	case !k.strict():
		return ""
	case w.Link != nil && w.Link.Releasing,
		terms != nil && (terms.LeaseMS == 0 || terms.Witness != "" && terms.Witness != k.LeaseTerms().Witness):
		return unfenced
	case w.Fence != nil:
		return cmp.Or(k.FenceDoubt, unconfirmed)
	case !current || w.Lease == 0:
	case !k.HoldsToken() && (w.ActiveSource || terms == nil): // releases without terms do not say who serves
		return ""
	case k.FenceDoubt == unfenced:
		return unconfirmed
	}
	return k.FenceDoubt
}
