package meta

import (
	"cmp"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Timestamps that a fast clock has left in the future. See metaapi.Table.ClockAcceptedMicros.

// toleratedSkew is how far ahead nodes accept timestamps in any case.
const toleratedSkew = 2 * time.Second

// acceptClock raises the limit up to which nodes accept timestamps.
func (tx *tx) acceptClock(name string, q *admin.AcceptClock) outcome {
	k, out := tx.l.state.linkNamed(name)
	if !out.ok() {
		return out
	}
	old, ahead := tx.state().tables[k.TableID], q.Seen.Sub(tx.now)
	switch most := cmp.Or(time.Duration(q.MaxAheadMS)*time.Millisecond, admin.DefaultMaxAhead); {
	case old == nil:
		return failed(wire.ErrInvalidState, "link %q has no table here: apply the link again", name)
	case q.Seen.IsZero() || q.MaxAheadMS < 0:
		return failed(wire.ErrInvalidParameters, `the request needs "seen", and "max_ahead_ms" must not be negative`)
	case ahead <= 0 || !q.Seen.After(moment(old.ClockAcceptedMicros)):
		return done
	case ahead > most:
		return failed(wire.ErrInvalidState, "link %q has timestamps of %s, which is %s ahead of this cluster's clock, and this cluster's own would "+
			"stay there until then. To accept that: pegasus link accept-clock %s --max-ahead %dh",
			name, q.Seen.UTC().Format(time.RFC3339), ahead.Round(time.Second), name, ahead/time.Hour+1)
	}
	// Until the wall clock has caught up, timestamps advance by a microsecond each. The margin covers
	// 20,000 a second on one node. A clock that is still ahead passes it, and is refused again.
	t := *old
	t.ClockAcceptedMicros = uint64(q.Seen.Add(time.Minute + ahead/50).UnixMicro())
	tx.putTable(&t)
	tx.l.log.Warn("accepting timestamps that are ahead of this cluster's clock", "link", name,
		"until", moment(t.ClockAcceptedMicros), "by", attribution(q.By, q.Why))
	return done
}

// describeClock says how a link's timestamps stand to this cluster's clock.
func (lm *linkMonitor) describeClock(k *link, t *metaapi.Table, out *admin.Link) {
	now, newest := lm.opts.Now(), uint64(0)
	note := func(side metaapi.LinkSide, name string) {
		for _, r := range lm.linkReports(t, side, name) {
			newest = max(newest, r.ReachedMicros)
		}
	}
	if k.Stream != nil {
		note(metaapi.SideOut, k.Stream.Name)
	}
	if k.Inbound != nil {
		note(metaapi.SideIn, k.Name)
	}
	for _, t := range lm.state.tables { // nodes have one clock for all
		if accepted := moment(t.ClockAcceptedMicros); accepted.After(now) && accepted.After(out.ClockAccepted) {
			out.ClockAccepted = accepted
		}
	}
	if ahead := moment(newest).Sub(now); ahead > toleratedSkew {
		out.ClockAheadMS, out.ClockRefused = ahead.Milliseconds(), moment(newest).After(out.ClockAccepted)
	}
}
