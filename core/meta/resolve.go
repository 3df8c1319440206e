package meta

import (
	"math"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file handles a link whose source has lost history, at both of its control planes.

// resolveLink requests one resync that carries out an operator's decision.
func (tx *tx) resolveLink(name string, q *admin.Resolve) outcome {
	old, out := tx.l.state.linkNamed(name)
	switch {
	case !out.ok():
		return out
	case q.Resolution != metaapi.ResolveKeep && q.Resolution != metaapi.ResolveDiscard:
		return failed(wire.ErrInvalidParameters, "resolution %q: want keep or discard", q.Resolution)
	case old.Inbound == nil:
		return failed(wire.ErrInvalidState, "link %q does not write to this cluster: run the command at its target", name)
	case q.Resolution == metaapi.ResolveDiscard && (old.serving() || old.Turn == metaapi.TurnServing):
		return failed(wire.ErrInvalidState, "link %q: this cluster accepts writes, so its rows cannot be discarded", name)
	}
	e := tx.editLinks()
	k := *old
	k.Seed = e.number()
	k.Resolution, k.ResolutionSeed, k.DecidedFor = q.Resolution, k.Seed, q.DecidedFor
	if q.Resolution == metaapi.ResolveKeep { // it also withdraws on_existing and a failback
		k.DecidedFor = &admin.SourceHistory{Incarnation: admin.Unconfirmed}
	}
	k.Owed = min(k.Owed, k.Yield) // a source that has forgotten its failover never asks for the failback
	return e.change(&k, "resolve", string(q.Resolution)+", "+attribution(q.By, q.Why))
}

// resolution returns the decision that the link's current resync carries out, "" = none.
func (k *link) resolution() metaapi.Resolution {
	if k.ResolutionSeed != k.Seed {
		return ""
	}
	return k.Resolution
}

// decide stores the source history for which an added or changed link may replace rows. Applying an
// unchanged link makes no new decision.
func (e *linkEdit) decide(name string, histories map[string]admin.SourceHistory) {
	k := e.links[name]
	if history, ok := histories[name]; ok && k != e.tx.state().links[name] {
		if k.DecidedFor = &history; k.resolution() == metaapi.ResolveDiscard {
			k.Resolution = "" // it was made for another history
		}
	}
}

// bindLink completes the source history of a decision. Nodes request that before they remove a row.
func (tx *tx) bindLink(name string, q *admin.Bind) outcome {
	old, out := tx.l.state.linkNamed(name)
	switch {
	case !out.ok():
		return out
	case q.History.Incarnation == "" || len(q.History.Partitions) == 0:
		return failed(wire.ErrInvalidParameters, "the history needs an incarnation and partitions")
	case q.Seed != old.Seed:
		return failed(wire.ErrInvalidState, "link %q is at resync number %d, but the request is for number %d", name, old.Seed, q.Seed)
	case old.DecidedFor != nil && (len(old.DecidedFor.Partitions) > 0 || old.DecidedFor.Incarnation != q.History.Incarnation):
		return done
	}
	k := *old
	k.DecidedFor = &q.History
	tx.putLink(&k)
	return done
}

// remember records the configuration of a removed link, so that applying it again can be
// distinguished from a new decision.
func (e *linkEdit) remember(k *link) {
	if k.Inbound == nil {
		return
	}
	list := slices.DeleteFunc(slices.Clone(e.tx.state().settings.RemovedLinks), func(r admin.RemovedLink) bool {
		return r.Table == k.Table && r.Remote == k.Remote
	})
	list = append(list, admin.RemovedLink{Table: k.Table, TableID: k.TableID, Remote: k.Remote, Config: k.Inbound.Config})
	e.removed = list[max(0, len(list)-admin.MaxRemovedLinks):]
}

// renewStreams moves all streams of a link's table to a later generation, log archives included:
// they have forked as well. Repeating the request changes nothing.
func (tx *tx) renewStreams(name string, q *admin.Renew) outcome {
	k, out := tx.l.state.linkNamed(name)
	if !out.ok() {
		return out
	}
	old := tx.state().tables[k.TableID]
	switch {
	case old == nil || k.Stream == nil:
		return failed(wire.ErrInvalidState, "link %q publishes nothing at this cluster: run the command at its source", name)
	case int64(q.Generation) > min(tx.now.Unix()+maxGenerationLead, math.MaxUint32-2):
		return failed(wire.ErrInvalidParameters, "generation %d is more than a day ahead of this cluster's clock", q.Generation)
	case !slices.ContainsFunc(old.Streams, func(s metaapi.Stream) bool {
		return s.Name == k.Stream.Name && s.Generation <= q.Generation
	}):
		return done
	}
	e := tx.editLinks()
	e.last = max(e.last, q.Generation)
	t := *old
	t.Streams = slices.Clone(old.Streams)
	for i := range t.Streams {
		if t.Streams[i].Feed == nil { // only an operator may make a feed skip
			t.Streams[i].Generation = uint32(e.number())
		}
	}
	e.stage([]*metaapi.Table{&t})
	tx.l.log.Warn("table was rolled back and restarts its streams; if it has a log archive, take a new backup",
		"table", t.Name, "reported_by", k.Remote)
	return done
}

// maxGenerationLead is how far, in seconds, a reported generation may be ahead of the clock that
// generations follow. It keeps a wrong request from using up the numbers.
const maxGenerationLead = 24 * 60 * 60
