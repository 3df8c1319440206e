package linkrole

import (
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file keeps R5. A cluster that has failed over may remove the link, and the lost one may return all the same.

// OpenFailover returns what to remember of a link that is being removed, nil if it awaits no failback.
func (k *Link) OpenFailover() *admin.OpenFailover {
	if !k.Fences() {
		return nil
	}
	f := &admin.OpenFailover{Number: k.GivenUps, Why: k.GivenUp}
	if k.Peer != nil {
		f.PeerCreatedUnix = k.Peer.CreatedUnix
	}
	return f
}

// Resumes reports whether a link that is added again continues the failover f. far is the other cluster's
// part of the link. decided says that the file has a new on_existing for the rows here.
func Resumes(f *admin.OpenFailover, part *admin.LinkPart, far *admin.Link, decided bool) bool {
	switch {
	case f.PeerCreatedUnix != 0 && f.PeerCreatedUnix != far.Created.Unix(): // it has removed the link too, or was rebuilt
		return false
	case part.HoldsIn(""): // the writes stay here, but a strict fence keeps a token there too
		return part.RoleMS > 0 && far.Holds() || far.AwaitsFailback && !decided
	}
	return !decided
}

// resumed returns the state of a link after its failover f.
func (t *Table) resumed(f admin.OpenFailover) State {
	return State{
		GivenUp: Attribution(f.Why, ""), GivenUps: f.Number, Turn: metaapi.TurnServing, TurnUnix: t.Now.Unix(),
		TurnWhy: "the links file: the link was removed after a failover, and has had no failback",
	}
}
