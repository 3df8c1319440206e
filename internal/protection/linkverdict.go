package protection

import (
	"slices"

	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// intactStates are those of a receiving partition that has all of its source's writes up to the time
// that it reports. Any other state, also a new one, does not count.
var intactStates = []applier.State{
	applier.Running, applier.Paused, applier.SourceUnreachable, applier.NoTopic, applier.Silent, applier.Gap,
	applier.Splitting, applier.TargetBusy, applier.ClockSkew,
}

// unclearStates add those that say nothing about the rows that a partition has.
var unclearStates = append([]applier.State{
	applier.Starting, applier.TargetUnreachable, applier.Loading, applier.Unreadable, applier.Misconfigured,
	admin.LinkUnreported,
}, intactStates...)

func allIn(side *admin.LinkSide, states []applier.State) bool {
	if side == nil || len(side.States) == 0 {
		return false
	}
	for state := range side.States {
		if !slices.Contains(states, applier.State(state)) {
			return false
		}
	}
	return true
}

func (v *verdict) judgeLinks() {
	for i := range v.facts.flows {
		f := &v.facts.flows[i]
		if f.Feed || f.tableID != v.TableID {
			continue
		}
		if !slices.Contains(v.Links, f.Link) {
			v.Links = append(v.Links, f.Link)
		}
		switch {
		case f.outbound && !v.mirrors(f.source.Link):
			v.judgeTarget(f)
		case !f.outbound && v.mirrors(f.target.Link):
			v.judgeSource(f)
		case f.target.AwaitsFailback && f.source.Err == nil && f.source.GivenUp == "": // it has forgotten its failover
			v.noteBlocked(f)
		case !f.outbound && f.target.GivenUp != "" && f.source.Err == nil && f.source.Writable():
			v.complain(f.Fix, "link %s has failed over to this cluster, but %s accepts writes too", f.Link, f.From)
		case !f.outbound && f.target.Stream == nil:
			v.excuse("link %s only receives rows from %s, and does not duplicate what clients write here", f.Link, f.From)
		}
	}
}

// mirrors reports whether all rows of the table come from the other end of a link.
func (v *verdict) mirrors(k admin.Link) bool {
	drained := k.Turn == "" || k.Turn == admin.TurnLeft || k.Turn == admin.TurnGone
	return k.Inbound != nil && v.table.ReadOnly != "" && !k.Writable() && drained && !k.AwaitsFailback
}

// judgeTarget counts what a target has applied. What is only in Kafka may be lost with the site.
func (v *verdict) judgeTarget(f *flow) {
	if f.source.Stream.Carries != "" {
		v.excuse("link %s duplicates only some hash key prefixes to %s", f.Link, f.To)
		return
	}
	v.renewed = true
	// A target that has fenced this cluster off rolls its later writes back.
	applies := f.target.GivenUp == ""
	if applies && allIn(f.In, intactStates) && !f.In.Reached.Before(v.table.Created) {
		v.count(&v.Duplicate, admin.Copy{Kind: admin.CopyLink, Where: f.To, Reaches: f.In.Reached})
	} else {
		v.unchecked = v.unchecked || f.target.Err != nil || !applies || allIn(f.In, unclearStates)
		v.noteUnconfirmed(f, f.To)
	}
	v.noteBlocked(f)
}

// judgeSource counts the source of a read-only table, which has all its rows.
func (v *verdict) judgeSource(f *flow) {
	v.renewed = true
	// A link that is newer than all rows here may be that of a rebuilt source.
	if f.Out != nil && allIn(f.In, intactStates) && f.In.Reached.After(f.source.Created) {
		v.count(&v.Duplicate, admin.Copy{Kind: admin.CopySource, Where: f.From, Reaches: v.facts.now})
	} else {
		v.unchecked = true
		v.noteUnconfirmed(f, f.From)
	}
	v.noteBlocked(f)
}

func (v *verdict) noteUnconfirmed(f *flow, cluster string) {
	if f.Stage == "" { // else its diagnosis says more
		v.complain(v.facts.command("link", "why", f.Link),
			"cluster %s has not confirmed a complete copy through link %s", cluster, f.Link)
	}
}

func (v *verdict) noteBlocked(f *flow) {
	if f.Stage != "" {
		v.complain(f.Fix, "link %s from %s to %s: %s", f.Link, f.From, f.To, f.What)
	}
}
