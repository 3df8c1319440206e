package linkrole

import (
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file keeps R5. A cluster that has failed over may remove the link, and the lost peer may return all the same.

// OpenFailover returns what to remember of a link that is being removed; nil unless it has fenced its peer off.
func (k *Link) OpenFailover() *admin.OpenFailover {
	if !k.HasFencedPeer() {
		return nil
	}
	f := &admin.OpenFailover{Number: k.FailoverID, Why: k.FenceReason}
	if k.PeerFacts != nil {
		f.PeerCreatedUnix = k.PeerFacts.CreatedUnix
	}
	return f
}

// Relink describes a link that is added again, after it was removed during an open failover.
type Relink struct {
	Part        *admin.LinkPart
	PeerRowsWin bool // on_existing gives up the rows here
	// PeerAnswered is set if the fields below are known. Otherwise the peer counts as unchanged since its loss.
	PeerAnswered     bool
	PeerLink         *admin.Link // the peer's end, nil if it has none
	PeerTableCreated time.Time
	PeerIsEmpty      bool // only this cluster has rows
}

// Resumes reports whether the link continues failover f, so that this cluster keeps the writes and
// the peer must fail back. Otherwise the link begins anew, with the writer that the links file
// names. f.PeerCreatedUnix is when the fenced-off end was created, or 0 if that is unknown.
func (r Relink) Resumes(f *admin.OpenFailover) bool {
	fileGivesToken := r.Part.HoldsIn("") // "" is the switchover state in which the links file decides
	peerLostItsEnd := r.PeerAnswered && (r.PeerLink == nil || f.PeerCreatedUnix != 0 && !r.peerHasSameEnd(f))
	switch {
	case peerLostItsEnd:
		// If both clusters have removed the link, the operator has ended the failover. But a
		// rebuilt peer lacks this cluster's rows, and must not become the writer merely because the
		// old file names it.
		rebuilt := r.PeerIsEmpty || f.PeerCreatedUnix != 0 && r.PeerTableCreated.Unix() > f.PeerCreatedUnix
		return rebuilt && !fileGivesToken && !r.PeerRowsWin
	case fileGivesToken:
		// The writes stay here anyway, but the fence is still needed in two cases. Under a strict
		// fence no file takes the peer's token away, so both ends would hold it. And a peer that
		// knows of the failover applies nothing until a failback, which needs the fence.
		isStrict := r.Part.RoleMS > 0 // RoleMS is the length of the write lease
		peerKeepsStrictToken := isStrict && (!r.PeerAnswered || r.PeerLink.HoldsToken())
		peerAwaitsFailback := r.PeerAnswered && r.PeerLink.NeedsFailback()
		return peerKeepsStrictToken || peerAwaitsFailback && !r.PeerRowsWin
	}
	// The file would give the writes back to the lost cluster, which lacks all writes since the
	// failover. That may happen only if the operator has chosen the peer's rows.
	return !r.PeerRowsWin
}

// MayHaveRestarted reports whether the peer may have rows from a time as an independent writer,
// after failover f: it has rows, and has no end of the link, or a new one that knows of no
// failover. A failback would roll those rows back, so the operator is asked first.
func (r Relink) MayHaveRestarted(f *admin.OpenFailover) bool {
	return r.PeerAnswered && !r.PeerIsEmpty && (r.PeerLink == nil || !r.peerHasSameEnd(f) && !r.PeerLink.NeedsFailback())
}

// peerHasSameEnd reports whether the peer's end of the link is still the one that failover f has fenced off.
func (r Relink) peerHasSameEnd(f *admin.OpenFailover) bool {
	return f.PeerCreatedUnix == r.PeerLink.Created.Unix()
}

// resumes reports whether a new link continues failover f. A caller that has asked the peer has decided that already.
func (e Edit) resumes(part *admin.LinkPart, f *admin.OpenFailover) bool {
	if resumes, decided := e.Resume[part.Name]; decided {
		return resumes
	}
	// An entry in DecidedFor means on_existing: replace. It removes no rows if it is Unconfirmed.
	history, replaces := e.DecidedFor[part.Name]
	return Relink{Part: part, PeerRowsWin: replaces && history.Incarnation != admin.Unconfirmed}.Resumes(f)
}

// stateAfter returns the state of a new link that continues failover f: the peer is fenced off, and the token is here.
func stateAfter(f *admin.OpenFailover, now time.Time) (s State) {
	s.FenceReason, s.FailoverID = Attribution(f.Why, ""), f.Number
	s.recordToken(Promoted, "the links file: the link was removed after a failover, and has had no failback", now)
	return s
}
