package linkrole

import (
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Describe returns the part of a link's status that follows from the stored state, the leases and the
// peers' answers.
func (t *Table) Describe(name string) admin.Link {
	k := t.Named(name)
	out := admin.Link{
		LinkPart: k.LinkPart, TableID: k.TableID, RemoteID: t.RemoteID(k.Remote), Paused: k.Paused, PausedAt: unix(k.PausedUnix),
		Created: time.Unix(k.CreatedUnix, 0).UTC(), Changed: time.Unix(k.ChangedUnix, 0).UTC(),
		Turn: k.Turn, TurnWhy: k.TokenReason, TurnedAt: unix(k.TokenChangedUnix), GivenUp: k.FenceReason, GivenUps: k.FailoverID, Yield: k.FailbackID,
		AwaitsFailback: k.NeedsFailback(), Seed: k.SyncID, TableRole: t.describeRole(k),
	}
	if len(k.EarlierFailoverIDs)+len(k.reverted()) > 0 {
		out.Failovers = &admin.Failovers{Repeats: k.EarlierFailoverIDs, Reverted: k.reverted()}
	}
	if granted := t.PeerLeaseLeft(k); k.strict() || granted > 0 {
		until := t.Session(name).Leases.HeldUntil()
		out.Role = &admin.Role{
			Serving: k.NeedsLease() && t.Writer(), Until: until.UTC(), Holds: until.After(t.Now),
			GrantedMS: (granted + time.Millisecond - 1).Milliseconds(),
		}
	}
	return out
}

func (t *Table) describeRole(k *Link) *admin.TableRole {
	r := &admin.TableRole{
		Role: t.Role(), ThirdSite: t.any(func(o *Link) bool { return o.Remote != k.Remote }),
		Shared:          t.shared(k) || t.peer(k).Shared,
		TwoWritersUntil: unix(k.TwoWritersUnix), Risk: t.risk(k), Unconfirmed: k.FenceDoubt != "" && !k.HoldsToken(),
		Needs: t.needs(k), Sources: t.sources(k), Unreconciled: t.unreconciled(k), WroteUntil: timestamp(t.wrote(k)),
		WithholdsLease: k.withholdsLease(), Replaced: k.Replaced, PeerDifference: t.peer(k).Difference,
	}
	k.describeRows(r)
	if t.Version4 {
		r.Epoch = k.epoch()
	}
	if s := t.Session(k.Name); !s.asked.Before(s.changed) { // an answer from before a switchover would show two writers
		r.Peer, r.PeerThirdSite = t.peer(k).Role, len(t.peer(k).Partners) > 0
	}
	if t.peerWrites(k) {
		r.Writer = k.Remote
	} else if writer := t.find(t.peerWrites); writer != nil {
		r.Writer = writer.Remote
	}
	if k.Inbound != nil && !t.Writer() {
		r.Obstacle = t.FailoverObstacle(k)
		if w := t.peer(k).Writer; w != nil && r.Writer == "" && t.with(w.ID) == nil {
			r.UnlinkedWriter = w.Name
		}
	}
	if k.ThirdFailover != nil {
		r.Follows = k.ThirdFailover.By
	}
	return r
}

// describeRows adds to r why the copies may differ, and returns r.
func (k *Link) describeRows(r *admin.TableRole) *admin.TableRole {
	if k.PeerResync.pending() {
		r.PeerResync = k.PeerResync.Reason
	}
	if k.Unresolved != nil {
		r.Unresolved = &k.Unresolved.Unresolved
	}
	return r
}

func (t *Table) sources(k *Link) (list []admin.ThirdSource) {
	for _, o := range t.Links {
		if o.Remote == k.Remote || o.Inbound == nil {
			continue
		}
		s := admin.ThirdSource{
			Link: o.Name, Remote: o.Remote, RemoteID: t.RemoteID(o.Remote), Strict: o.strict(), Holds: o.HoldsToken(), Fences: o.HasFencedPeer(),
			Follows: o.ThirdFailover != nil, Unreconciled: o.HasFencedPeer() && unreconciled(k, o.FailoverID),
		}
		if o.PeerFacts != nil && !o.PeerIsLost() {
			s.WroteUntil = timestamp(o.PeerFacts.WroteMicros)
		}
		list = append(list, s)
	}
	return list
}

// shared reports whether this cluster is the target of a one-way link, and is meant to write all the same.
func (t *Table) shared(k *Link) bool {
	return k.ReadOnly != "" && (t.declaredWriter() || k.ExemptFromToken && !t.lacksToken(k))
}

func unix(seconds int64) time.Time { return timestamp(seconds * 1e6) }

func timestamp(micros int64) time.Time {
	if micros == 0 {
		return time.Time{}
	}
	return time.UnixMicro(micros).UTC()
}
