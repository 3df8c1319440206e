package linkrole

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// The transitions of the write token:
//
//	event                               from                      to
//	a switchover begins here            a state with the token    Draining
//	                                    any other                 DrainingWithoutToken
//	that switchover is undone           Draining                  Promoted or AsConfigured
//	                                    DrainingWithoutToken      Redirecting or AsConfigured
//	the peer has all writes             either draining state     Drained
//	the peer takes the token            Drained                   Redirecting
//	a switchover or failover ends here  any                       Promoted
//	a claim marks this end              any but a writer's        Claimed; Redirecting stays
//	this cluster's claim succeeds       Claimed or Redirecting    Promoted
//	the peer has failed over            any                       Redirecting
//	the file would move a strict token  AsConfigured              Promoted or Claimed, whichever keeps it
//	the file drops a strict fence       a standby that it opens   AwaitsFenceRemoval
//	the peer drops that fence too       AwaitsFenceRemoval        AsConfigured
//
// The admin API calls the switchover state Turn: TurnServing is Promoted, TurnLeaving is draining,
// TurnLeft is Drained, TurnGone is Redirecting or Claimed, and "" is AsConfigured.

// TokenState says where the write token is, as one end of a link knows it.
type TokenState uint8

// The states of the write token. This end holds the token only in the first two.
const (
	AsConfigured TokenState = iota // the links file decides
	Promoted                       // a switchover, claim or failover has given this end the token
	Draining                       // a switchover from here refuses writes, and may still be undone
	// DrainingWithoutToken is Draining at an end that did not hold the token. Undoing the switchover gives it none.
	DrainingWithoutToken
	Drained     // the peer may take the token at any time, so the switchover cannot be undone
	Redirecting // the peer has the token, and this cluster sends its clients there
	Claimed     // the token has gone to a claim; this cluster serves reads, and does not redirect
	// AwaitsFenceRemoval is Claimed while the file makes this cluster a writer, and the peer still has the strict fence (R3).
	AwaitsFenceRemoval
)

// WriteToken is the state of a link's write token at one end.
type WriteToken struct {
	Token            TokenState `json:"-"`                   // see storedToken
	TokenReason      string     `json:"turn_why,omitempty"`  // who changed Token last, and why
	TokenChangedUnix int64      `json:"turn_unix,omitempty"` // when; clients follow the latest handover
	TokenRunID       string     `json:"turn_run,omitempty"`  // the job that changed it, so that a job notices a competing one
	// Handovers counts this end's transitions to Drained, Redirecting or Claimed, so it rises twice
	// in a switchover. A job reads the count (as tokenEpoch), and sends it with its request to take
	// the token. If this end has given the token up in between, the count differs and the request
	// is refused. A delayed request of an earlier job thus cannot make a second writer (R1).
	Handovers int64 `json:"handovers,omitempty"`
	// LastWriteMicros is at or after the timestamp of this cluster's last write before it handed the token over. A third
	// cluster may take over only once it has the writes up to then.
	LastWriteMicros int64 `json:"wrote_micros,omitempty"`
	// ExemptFromToken lets this cluster write without this link's token, after it has taken over by
	// another link. It is cleared when this link's token moves, or this cluster gives up any token.
	// It is set in two cases:
	//
	// In a fan-in, sources A and B both write, and this cluster takes over from A. It is then
	// exempt on the link from B. That adds no writer, because B was meant to write beside A
	// (isIndependentSource).
	//
	// An upgrade finds that release 0.3.0 has promoted this cluster by only one of its links. The
	// exemption keeps the table writable until the peer has released the token. If the peer turns
	// out to be a writer too, this cluster stops instead (upgrade.go).
	ExemptFromToken bool `json:"waived,omitempty"`
	// Replaced is set while the peer is linked with another cluster in place of this one (R6).
	Replaced bool `json:"replaced,omitempty"`
	// TwoWritersUnix is when an upgrade stopped this standby from accepting writes beside its peer. The status warns of
	// that until an operator's resync clears it.
	TwoWritersUnix int64 `json:"two_writers_unix,omitempty"`
}

// storedToken is a TokenState in the stored JSON.
type storedToken struct {
	Turn               metaapi.Turn `json:"turn,omitempty"`
	WithoutToken       bool         `json:"unheld,omitempty"`
	Claimed            bool         `json:"ceded,omitempty"`
	AwaitsFenceRemoval bool         `json:"deferred,omitempty"`
}

var storedTokens = [...]storedToken{
	AsConfigured:         {},
	Promoted:             {Turn: metaapi.TurnServing},
	Draining:             {Turn: metaapi.TurnLeaving},
	DrainingWithoutToken: {Turn: metaapi.TurnLeaving, WithoutToken: true},
	Drained:              {Turn: metaapi.TurnLeft},
	Redirecting:          {Turn: metaapi.TurnGone},
	Claimed:              {Turn: metaapi.TurnGone, Claimed: true},
	AwaitsFenceRemoval:   {Turn: metaapi.TurnGone, Claimed: true, AwaitsFenceRemoval: true},
}

// state returns the TokenState that is stored as s. It ignores flags that have no meaning for s.Turn.
func (s storedToken) state() (_ TokenState, known bool) {
	gone := s.Turn == metaapi.TurnGone
	s.WithoutToken = s.WithoutToken && s.Turn == metaapi.TurnLeaving
	s.AwaitsFenceRemoval = s.AwaitsFenceRemoval && gone
	s.Claimed = s.Claimed && gone || s.AwaitsFenceRemoval
	i := slices.Index(storedTokens[:], s)
	return TokenState(i), i >= 0
}

// SwitchoverState returns the coarser state that the admin API shows and accepts.
func (s TokenState) SwitchoverState() metaapi.Turn { return storedTokens[s].Turn }

// HoldsToken reports whether this end has the link's write token.
func (k *Link) HoldsToken() bool {
	return k.Token == Promoted || k.Token == AsConfigured && !k.configuredReadOnly()
}

// IsActiveSource reports whether this end holds the token and publishes, so that the peer could fail over from it.
func (k *Link) IsActiveSource() bool { return k.publishes() && k.HoldsToken() }

// IsDraining reports whether a switchover from this cluster has begun, and may still be undone.
func (k *Link) IsDraining() bool { return k.Token == Draining || k.Token == DrainingWithoutToken }

// isHandingOver reports whether a switchover from this cluster has begun, and has not ended.
func (k *Link) isHandingOver() bool { return k.IsDraining() || k.Token == Drained }

func (k *Link) isPromoted() bool    { return k.Token == Promoted }
func (k *Link) isRedirecting() bool { return k.Token == Redirecting }

// tokenEpoch is a number that changes whenever this end gives the token up, or is added again. A
// request names the number that its job has seen, as q.Epoch (R1). It is unrelated to the epoch of
// a raft group or a stream, and is small enough to be exact in JSON.
func (k *Link) tokenEpoch() int64 { return k.CreatedUnix<<20 + k.Handovers + 1 }

// MoveToken carries out one step of a switchover, a claim or a failover: it takes the link to the switchover state q.Turn
// (see storedTokens). q.Run identifies the job. q.Owed, unless 0, is the id of a failover by the peer that this end has
// missed.
func (t *Table) MoveToken(name string, q *admin.TurnQuery) error {
	old := t.Named(name)
	switch {
	case old.Replaced:
		return admin.ReplacedError(old.Remote)
	case q.Claim:
		return t.claim(old, q)
	case q.Turn == metaapi.TurnLeaving && q.WroteMicros != 0: // the drain has found the last write
		return t.requestFinalCut(old, q.Run)
	case old.hasCarriedOut(q):
		if old.isPromoted() { // the table's other links may have changed since the first request
			t.takeOtherTokens(old)
		}
		return nil
	case q.Owed > 0 && old.HasFencedPeer() && old.FailoverID > q.Owed: // this cluster's own failover is newer than the peer's
		return nil
	}
	if err := t.checkMove(old, q); err != nil {
		return err
	}
	// A request to a draining end undoes its switchover, unless this cluster has failed over since.
	undoesSwitchover := old.IsDraining() && !old.HasFencedPeer()
	next := old.stateFor(q.Turn)
	if next == Promoted && undoesSwitchover && old.Token == DrainingWithoutToken { // the undo must not create a token (R1)
		next = Redirecting
	}
	k := t.setToken(name, next, q.Run, Attribution(q.By, q.Why))
	if next == Drained {
		// WroteMicros bounds the last write. Below cluster version 4 the job sends none, and the
		// clock plus a margin stands in for it.
		k.LastWriteMicros = cmp.Or(q.WroteMicros, t.Now.Add(time.Second).UnixMicro())
	}
	if q.Owed > 0 {
		t.recordPeerFailover(k, q.Owed)
	}
	if k.isPromoted() && !undoesSwitchover {
		t.Session(name).Leases.TookOver()
		t.takeOtherTokens(k)
	}
	return nil
}

// hasCarriedOut reports whether q repeats an earlier request. A drain by another run is a new request.
func (k *Link) hasCarriedOut(q *admin.TurnQuery) bool {
	sameState := k.Token.SwitchoverState() == q.Turn
	knowsFailover := k.PeerFailoverID >= q.Owed
	return sameState && knowsFailover && (!k.IsDraining() || k.TokenRunID == q.Run)
}

// stateFor returns the TokenState in which a request for a valid switchover state leaves the link.
func (k *Link) stateFor(requested metaapi.Turn) TokenState {
	state, _ := storedToken{Turn: requested}.state()
	if state == Draining && !k.HoldsToken() && k.Token != Draining {
		return DrainingWithoutToken
	}
	return state
}

// requestFinalCut notes that a switchover has seen the last write of every partition, which reaches a consistent
// target only with a later cut. It refuses any run but the draining one, because another may have accepted writes since.
func (t *Table) requestFinalCut(k *Link, run string) error {
	if !k.IsDraining() || k.TokenRunID != run {
		return fmt.Errorf("another switchover or failover has changed link %q (%s)", k.Name, k.TokenReason)
	}
	t.Session(k.Name).CutAsked = t.Now
	return nil
}

// checkMove refuses a request that is invalid or outdated, or that could make a second writer. q.If
// lists the states that the job expects. q.Epoch is the tokenEpoch that the job has seen, and q.Run
// identifies the job; either may be absent.
func (t *Table) checkMove(k *Link, q *admin.TurnQuery) error {
	current := k.Token.SwitchoverState()
	outdated := !slices.Contains(q.If, current) && current != q.Turn || q.Epoch != 0 && q.Epoch != k.tokenEpoch()
	// The state of the file would give this end a token that it has neither now, nor had before its drain.
	gainsToken := !k.configuredReadOnly() && !k.HoldsToken() && k.Token != Draining
	switch {
	case !slices.Contains(metaapi.AnyTurn, q.Turn):
		return invalidf("turn %q: want leaving, left, gone or serving", q.Turn)
	case k.IsDraining() && q.Turn != metaapi.TurnLeaving && q.Run != "" && q.Run != k.TokenRunID:
		// Another job may take a drain over, by requesting TurnLeaving. Only the job that owns the
		// drain may finish or undo it.
		return fmt.Errorf("another switchover of link %q has started since (%s) and is in progress", k.Name, k.TokenReason)
	case outdated:
		return fmt.Errorf("link %q is %s here since %s (%s): another switchover or failover has changed it", k.Name,
			cmp.Or(string(current), "as it was applied"), time.Unix(k.TokenChangedUnix, 0).UTC().Format(time.DateTime), k.TokenReason)
	case q.Turn == "" && k.fenceIsReliedOn() && gainsToken:
		return fmt.Errorf("link %q has a strict fence, so only one of its clusters accepts writes: apply it with direction: both first", k.Name)
	case q.Turn == metaapi.TurnLeaving && t.Writer():
		// A drain must not begin while the copies may differ. A job of release 0.3.0 does not check
		// that.
		return checkSameRows(k.Name, *t.describeRole(k), admin.TableRole{})
	case q.Turn == metaapi.TurnServing && k.InLastStep():
		return fmt.Errorf("link %q: %w", k.Name, ErrFinishing)
	case q.Turn == metaapi.TurnServing && k.HasFencedPeer() && t.PeerLeaseLeft(k) > 0:
		return fmt.Errorf("link %q has a strict fence, and the write lease of cluster %q lasts another %s: retry after that",
			k.Name, k.Remote, t.PeerLeaseLeft(k).Round(time.Millisecond))
	}
	return nil
}

// setToken is the only function that moves a token; applying a file only keeps one where it is. It returns the changed link.
func (t *Table) setToken(name string, next TokenState, run, reason string) *Link {
	state := next.SwitchoverState()
	for _, other := range t.Links {
		if other.ExemptFromToken && state == metaapi.TurnGone { // an exemption lasts while this cluster is the writer
			t.put(*other).ExemptFromToken = false
		}
	}
	k := t.edit(name, "turn", cmp.Or(string(state), "as applied")+", "+reason)
	if k.HoldsToken() { // a former holder may fail over only after the peer has confirmed that it has the token
		k.requireConfirmation()
	}
	if state == metaapi.TurnLeft || state == metaapi.TurnGone {
		k.Handovers++
	}
	k.recordToken(next, reason, t.Now)
	k.TokenRunID = run
	k.ExemptFromToken = false

	session := t.Session(name)
	session.changedAt = t.Now
	session.CutAsked = time.Time{}
	return k
}

func (w *WriteToken) recordToken(state TokenState, reason string, now time.Time) {
	w.Token = state
	w.TokenReason = reason
	w.TokenChangedUnix = now.Unix()
}

// claim is one of the three steps by which a cluster gets a token from another that is not the writer (R1). The
// claimant marks its own end as Claimed, then the other end, and then takes the token if its own mark is still there.
func (t *Table) claim(k *Link, q *admin.TurnQuery) error {
	reason := Attribution(q.By, q.Why)
	takesToken := q.Turn == metaapi.TurnServing
	switch {
	case q.Run == "" || q.Turn != metaapi.TurnGone && !takesToken:
		return invalidf("a claim needs a run, and the turn gone or serving")
	case k.Token.SwitchoverState() == q.Turn && k.TokenRunID == q.Run: // the step is repeated
	case k.hasFailedOver():
		return fmt.Errorf("link %q has failed over: run pegasus site failback --link %s first", k.Name, k.Name)
	case takesToken && k.TokenRunID != q.Run:
		// The peer's own claim has overwritten this claim's mark.
		return fmt.Errorf("cluster %q is taking over too (%s): see pegasus link status %s", k.Remote, k.TokenReason, k.Name)
	case takesToken:
		t.setToken(k.Name, Promoted, q.Run, reason)
		t.Session(k.Name).Leases.TookOver()
	case k.isHandingOver() || k.HoldsToken() && mayWrite(t.Role()):
		// A claim drains nothing, so taking the token from a possible writer could lose writes.
		return fmt.Errorf("link %q: the role of this cluster is %s, so cluster %q cannot take over: see pegasus link status %s",
			k.Name, t.Role(), k.Remote, k.Name)
	default:
		t.releaseToken(k, q.Run, reason)
	}
	return nil
}

// mayWrite reports whether a cluster in a role accepts writes, or may do so at any time. It then keeps its tokens.
func mayWrite(role admin.SiteRole) bool {
	return role == admin.RoleWriter || role == admin.RolePromoting || role == admin.RoleDraining
}

// releaseToken gives the token of k to a claim. A cluster that redirects its clients keeps doing so.
func (t *Table) releaseToken(k *Link, run, reason string) {
	next := Claimed
	if k.isRedirecting() {
		next = Redirecting
	}
	t.setToken(k.Name, next, run, reason)
}

// takeOtherTokens follows a promotion on link k. After a failover, it takes the token of the opposite one-way link
// with the lost cluster. It also exempts this cluster from the tokens of sources that write independently of the peer.
func (t *Table) takeOtherTokens(k *Link) {
	for _, other := range t.Links {
		switch {
		case !t.blocksWrites(other):
		case other.Remote == k.Remote && k.HasFencedPeer() && !other.NeedsFailback():
			t.setToken(other.Name, Promoted, "", k.TokenReason)
		case t.isIndependentSource(other, k):
			t.put(*other).ExemptFromToken = true
		}
	}
}

// isIndependentSource reports whether the peer of link source writes beside the peer of k, as in a fan-in.
// A cluster that takes over from the latter then writes beside that source too.
func (t *Table) isIndependentSource(source, k *Link) bool {
	switch {
	case source.Token != AsConfigured || source.Remote == k.Remote || t.publishesTo(source.Remote):
		// The source has taken part in a handover, is the former writer itself, or receives from
		// here and so can give up its token.
		return false
	case source.PeerFacts == nil:
		// Its release does not report its other links. Under a strict fence, do not risk two
		// writers.
		return !source.isStrict()
	}
	// A source that is linked with the former writer may be its standby, and could take over too.
	return !t.peerIsLinkedWith(source, k.Remote)
}
