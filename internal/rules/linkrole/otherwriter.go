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

// needsConfirmation reports whether the peer of a link could replace this cluster as the writer, unknown to this cluster.
func (ls Links) needsConfirmation(k *Link) bool { return ls.MayBeTakenOver(k) && !k.PeerIsLost() }

// confirms reports whether an answer would show that the peer has replaced this cluster. Only a report on the link does,
// unless the peer has never had its end: the ends are added one after the other.
func (p PeerState) confirms(k *Link) bool {
	return p.Link != nil || p.ReportsLinks && k.PeerFacts == nil
}

// confirmedAt returns the last time at which the peer of an active source is known not to have replaced this cluster. A
// write lease does not show that, because an operator can override it.
func (s *Session) confirmedAt(k *Link, now time.Time) time.Time {
	if created := time.Unix(k.CreatedUnix, 0); !created.After(now) { // another leader's clock may have been ahead
		return latest(s.reportedAt, created)
	}
	return s.reportedAt
}

// isSilent reports whether the peer's next confirmation is overdue, or the peer names another writer. A new leader has
// no confirmation at first, because its cluster may have been down for long.
func (s *Session) isSilent(k *Link, now time.Time) bool {
	return s.namedWriter(k) != "" || now.Sub(s.confirmedAt(k, now)) > answerLifetime
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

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

// ShouldConfirm reports whether to poll the peer of a link before the link ends. A silent peer would only delay that.
func ShouldConfirm(t *Table, k *Link) bool {
	return t.needsConfirmation(k) && !t.Session(k.Name).isSilent(k, t.Now)
}

// UnsettledLinks returns the links of a table whose peers may have accepted writes, of which no answer can tell once the
// table has the next links. Either the link ends without a confirmation from after that was requested, or the peer was
// without its end for some time.
func UnsettledLinks(t *Table, next Links, requested time.Time) (unsettled Links) {
	peerCreated := func(k *Link) int64 { return cmp.Or(k.PeerFacts, new(admin.PeerFacts)).CreatedUnix }
	for _, k := range t.Links {
		later := next.Named(k.Name)
		ends := later == nil || later.CreatedUnix != k.CreatedUnix || later.Remote != k.Remote || later.PeerIsLost()
		peerHasNewEnd := !ends && peerCreated(k) != 0 && peerCreated(later) != peerCreated(k)
		session := t.Session(k.Name)
		unconfirmed := session.reportedAt.Before(requested) || session.isSilent(k, t.Now)
		if t.needsConfirmation(k) && (peerHasNewEnd || ends && unconfirmed) {
			unsettled = append(unsettled, k)
		}
	}
	return unsettled
}

// LiveWriters returns what is known of a table's other writers, of which its descriptor has recorded one. age is that of a
// writers.Query.
func LiveWriters(t *Table, recorded writers.Other, age time.Duration) writers.Live {
	live := writers.Live{Other: recorded}
	for _, k := range t.Links {
		session := t.Session(k.Name)
		live.KnownSince = latest(live.KnownSince, time.Unix(k.CreatedUnix, 0), session.namedWriterAt).UTC()
		switch {
		case !t.needsConfirmation(k) || live.Silent != "":
		case session.isSilent(k, t.Now):
			live.Silent, live.Pending = cmp.Or(session.namedWriter(k), k.Remote), false
		case t.Now.Sub(session.confirmedAt(k, t.Now)) > age:
			live.Pending = true
		}
	}
	return live
}
