package linkrole

import (
	"cmp"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// OtherWriter returns the record of a table's other writer, updated for these links. Without a record it relies on the
// links' last handover, which is all that release 0.4.0 has stored.
func (ls Links) OtherWriter(recorded writers.Other, now time.Time) writers.Other {
	if recorded == (writers.Other{}) {
		for _, k := range ls {
			if k.TokenChangedUnix != 0 {
				recorded = writers.Later(recorded, writers.Other{Cluster: k.Remote, Until: fromUnix(k.TokenChangedUnix)})
			}
		}
	}
	return recorded.Next(ls.presentOtherWriter(), now)
}

// presentOtherWriter returns another cluster that may accept the table's writes now, or "". Of several, it returns the one
// that has got a token last.
func (ls Links) presentOtherWriter() string {
	var last *Link
	for _, k := range ls {
		writes := ls.blocksWrites(k) || k.receives() && !k.isSoleWritersEnd()
		if writes && (last == nil || k.TokenChangedUnix > last.TokenChangedUnix) {
			last = k
		}
	}
	if last == nil {
		return ""
	}
	return cmp.Or(cmp.Or(last.ThirdFailover, new(ThirdFailover)).By, last.Remote)
}

// isSoleWritersEnd reports whether a link that receives has a peer which accepts no writes. Only Spec tells the writer's
// end of a standby link from an end of one with direction: both.
func (k *Link) isSoleWritersEnd() bool {
	return k.HoldsToken() && (k.publishes() || k.isPromoted()) && !admin.IsActiveActive(&k.LinkPart)
}

// silentAfter is for how long a peer's report shows that it has not taken over. Under a strict fence, that time ends with
// the write lease at the latest.
const silentAfter = 10 * time.Second

// SilentLinks returns the links of a table whose peers may have taken it over without this cluster's knowledge. A peer that
// has removed its end is silent too. So is each peer of a new leader at first, whose cluster may have been down for long.
func SilentLinks(t *Table) (silent Links) {
	for _, k := range t.Links {
		s, limit := t.Session(k.Name), silentAfter
		if k.NeedsLease() {
			limit = min(limit, millis(k.RoleMS))
		}
		hasLease := k.NeedsLease() && s.Leases.LeaseEnd().After(t.Now)
		silence := min(t.Now.Sub(s.reportedAt), t.Now.Sub(time.Unix(k.CreatedUnix, 0)))
		if t.MayBeTakenOver(k) && !k.PeerIsLost() && !hasLease && silence > limit {
			silent = append(silent, k)
		}
	}
	return silent
}

// MayStillAnswer reports whether these links can tell what the peer of their earlier link k has done. That needs both ends
// of the same link, and a peer that is not fenced off.
func (ls Links) MayStillAnswer(k *Link) bool {
	next := ls.Named(k.Name)
	if next == nil || next.CreatedUnix != k.CreatedUnix || next.PeerIsLost() {
		return false
	}
	peerCreated := func(k *Link) int64 { return cmp.Or(k.PeerFacts, new(admin.PeerFacts)).CreatedUnix }
	return peerCreated(k) == 0 || peerCreated(next) == peerCreated(k)
}

// LiveWriters returns what is known of a table's other writers, of which its descriptor has recorded one.
func LiveWriters(t *Table, recorded writers.Other) writers.Live {
	live := writers.Live{Other: recorded}
	if silent := SilentLinks(t); len(silent) > 0 {
		live.Silent = silent[0].Remote
	}
	for _, k := range t.Links {
		if created := time.Unix(k.CreatedUnix, 0).UTC(); created.After(live.Linked) {
			live.Linked = created
		}
	}
	return live
}
