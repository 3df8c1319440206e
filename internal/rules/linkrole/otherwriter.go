package linkrole

import (
	"cmp"
	"slices"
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

// missingEndGrace is for how long a peer that answers may lack its end of a link: the ends are added or removed one after the other.
const missingEndGrace = 10 * time.Second

// SilentLinks returns the links of a table whose peers do not confirm that this cluster is the only writer. A new leader has
// no confirmation at first, because its cluster may have been down for long.
func SilentLinks(t *Table) (silent Links) {
	for _, k := range t.Links {
		if t.MayBeTakenOver(k) && !k.PeerIsLost() && !t.Session(k.Name).confirms(k, t.Now) {
			silent = append(silent, k)
		}
	}
	return silent
}

// confirms reports whether the peer of an active source was recently known not to have replaced this cluster. Under a
// strict fence, that knowledge ends with the write lease at the latest.
func (s *Session) confirms(k *Link, now time.Time) bool {
	if s.namedWriter(k) != "" {
		return false
	}
	lifetime := answerLifetime
	if k.NeedsLease() {
		if s.Leases.LeaseEnd().After(now) {
			return true
		}
		lifetime = min(lifetime, millis(k.RoleMS))
	}
	age := now.Sub(time.Unix(k.CreatedUnix, 0)) // the first answer takes time too
	hasEnd := min(now.Sub(s.reportedAt), age) <= missingEndGrace
	return age <= lifetime || now.Sub(s.askedAt) <= lifetime && hasEnd
}

// namedWriter returns the third cluster that a target of this one has last reported as the writer, or "".
func (s *Session) namedWriter(k *Link) string {
	report := s.answer.Link
	switch {
	case report == nil:
		return ""
	case report.Writer != nil && k.receives(): // a one-way target may have several sources
		return report.Writer.Name
	}
	return report.Successor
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
		live.Silent = cmp.Or(t.Session(silent[0].Name).namedWriter(silent[0]), silent[0].Remote)
	}
	for _, k := range t.Links {
		live.Linked = slices.MaxFunc([]time.Time{live.Linked, time.Unix(k.CreatedUnix, 0), t.Session(k.Name).namedWriterAt}, time.Time.Compare).UTC()
	}
	return live
}
