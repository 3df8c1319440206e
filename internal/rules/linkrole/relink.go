package linkrole

import (
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file keeps R5. A cluster that has failed over may remove the link, and the lost one may return all the same.

// OpenFailover returns what to remember of a link that is being removed, nil if it awaits no failback.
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

// Relink describes a link that is added again.
type Relink struct {
	Part        *admin.LinkPart
	PeerRowsWin bool // on_existing says that the other cluster's rows count
	// Asked is set if the fields below are known. Otherwise the other cluster counts as unchanged since its loss.
	PeerAnswered bool
	PeerLink     *admin.Link // the other cluster's part, nil if it has none
	// FarCreated is when the other cluster created its table, and Emptied says that only this one has rows.
	PeerTableCreated time.Time
	PeerIsEmpty      bool
}

// Resumes reports whether the link continues the failover f.
func (r Relink) Resumes(f *admin.OpenFailover) bool {
	switch holds := r.Part.HoldsIn(""); {
	case r.PeerAnswered && (r.PeerLink == nil || f.PeerCreatedUnix != 0 && !r.keptThere(f)): // it has removed the link too, or was rebuilt
		rebuilt := r.PeerIsEmpty || f.PeerCreatedUnix != 0 && r.PeerTableCreated.Unix() > f.PeerCreatedUnix
		return rebuilt && !holds && !r.PeerRowsWin
	case holds: // the writes stay here, but a strict fence keeps a token there too
		return r.Part.RoleMS > 0 && (!r.PeerAnswered || r.PeerLink.HoldsToken()) || r.PeerAnswered && r.PeerLink.AwaitsFailback && !r.PeerRowsWin
	}
	return !r.PeerRowsWin
}

// MayHaveRestarted reports whether the other cluster may have rows from a time as an independent writer.
func (r Relink) MayHaveRestarted(f *admin.OpenFailover) bool {
	return r.PeerAnswered && !r.PeerIsEmpty && (r.PeerLink == nil || !r.keptThere(f) && !r.PeerLink.AwaitsFailback)
}

func (r Relink) keptThere(f *admin.OpenFailover) bool {
	return f.PeerCreatedUnix == r.PeerLink.Created.Unix()
}

// resumes reports whether a new link continues the failover f. A caller that has asked the other cluster has said so.
func (e Edit) resumes(part *admin.LinkPart, f *admin.OpenFailover) bool {
	if resumes, said := e.Resume[part.Name]; said {
		return resumes
	}
	history, decided := e.DecidedFor[part.Name]
	return Relink{Part: part, PeerRowsWin: decided && history.Incarnation != admin.Unconfirmed}.Resumes(f)
}

// resumed returns the state of a link after its failover f.
func (t *Table) resumed(f *admin.OpenFailover) State {
	return State{
		FenceReason: Attribution(f.Why, ""), FailoverID: f.Number, Turn: metaapi.TurnServing, TokenChangedUnix: t.Now.Unix(),
		TokenReason: "the links file: the link was removed after a failover, and has had no failback",
	}
}
