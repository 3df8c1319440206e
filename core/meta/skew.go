package meta

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// This file handles future timestamps left by a fast clock. See metaapi.Table.ClockAcceptedMicros.

// acceptClock accepts the timestamps of a link.
func (tx *tx) acceptClock(name string, q *admin.AcceptClock) outcome {
	k, err := tx.l.links.LinkNamed(name)
	if err != nil {
		return outcomeOf(err)
	}
	t := tx.state().tables[k.TableID]
	if t == nil {
		return failed(wire.ErrInvalidState, "link %q has no table here: apply the link again", name)
	}
	// A linked cluster can send this request, and it is irreversible.
	if ahead := q.Seen.Sub(tx.now); q.Advance && ahead > admin.DefaultMaxAhead {
		return failed(wire.ErrInvalidState, "the timestamp is more than a day ahead of the source's clock, so an operator must accept it there: "+
			"pegasus cluster accept-clock %s --advance --max-ahead %dh", q.Seen.Add(time.Second).UTC().Format(time.RFC3339), ahead/time.Hour+1)
	}
	return tx.raiseAcceptedClock([]*metaapi.Table{t}, q, "pegasus link accept-clock "+name)
}

// apiAcceptClock accepts the cluster's own timestamps. All tables get the limit, so that it outlasts
// the drop of any.
func apiAcceptClock(tx *tx, _ *http.Request, q admin.AcceptClock) (none, outcome) {
	command := "pegasus cluster accept-clock " + q.Seen.UTC().Format(time.RFC3339)
	return nil, tx.raiseAcceptedClock(tx.state().availableTables(), &q, command)
}

// raiseAcceptedClock raises the limit up to which nodes accept timestamps. command is the CLI
// command that requests this, for messages.
func (tx *tx) raiseAcceptedClock(tables []*metaapi.Table, q *admin.AcceptClock, command string) outcome {
	ahead := q.Seen.Sub(tx.now)
	unaccepted := func(t *metaapi.Table) bool { return q.Seen.After(links.TimeOf(t.ClockAcceptedMicros)) }
	tables = slices.DeleteFunc(tables, func(t *metaapi.Table) bool {
		return !unaccepted(t) && (!q.Advance || !q.Seen.After(links.TimeOf(t.ClockFloorMicros)))
	})
	switch most := cmp.Or(time.Duration(q.MaxAheadMS)*time.Millisecond, admin.DefaultMaxAhead); {
	case q.Seen.IsZero() || q.MaxAheadMS < 0:
		return failed(wire.ErrInvalidParameters, `the request needs "seen", and "max_ahead_ms" must not be negative`)
	case ahead <= 0 || len(tables) == 0:
		return done
	case ahead > most && slices.ContainsFunc(tables, unaccepted):
		return failed(wire.ErrInvalidState, "timestamps of %s are %s ahead of this cluster's clock, and its own timestamps would "+
			"stay at that time until the clock catches up. To accept that: %s --max-ahead %dh",
			q.Seen.UTC().Format(time.RFC3339), ahead.Round(time.Second), command, ahead/time.Hour+1)
	}
	// Until the wall clock has caught up, timestamps advance by a microsecond each. The margin covers
	// 20,000 a second on one node. A clock that is still ahead passes it, and is refused again.
	limit := q.Seen.Add(time.Minute + ahead/50)
	for _, old := range tables {
		t := *old
		t.ClockAcceptedMicros = max(t.ClockAcceptedMicros, uint64(limit.UnixMicro()))
		if q.Advance {
			t.ClockFloorMicros = uint64(q.Seen.UnixMicro())
		}
		tx.putTable(&t)
	}
	tx.l.log.Warn("accepting timestamps that are ahead of this cluster's clock", "command", command,
		"until", limit, "by", linkrole.Attribution(q.By, q.Why))
	return done
}
