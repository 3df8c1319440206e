package meta

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// Standing streams follow a table's name. When a drop or a rename frees the name, they are kept in
// settings.Vacated, and the next table with that name publishes them. The entry stays after that: the
// table may be that of a restore which fails.

// maxVacated bounds the names that are remembered. The one whose streams are oldest is forgotten first.
const maxVacated = 256

// vacate records that a table has released its name.
func (set *settings) vacate(t *metaapi.Table) {
	set.Proven, set.ProvenOthers = maps.Clone(set.Proven), maps.Clone(set.ProvenOthers)
	delete(set.Proven, t.Name)
	delete(set.ProvenOthers, t.Name)
	set.remember(t.Name, links.StandingStreams(t))
}

func (set *settings) remember(name string, streams []metaapi.Stream) {
	all := map[string][]metaapi.Stream{}
	maps.Copy(all, set.Vacated)
	delete(all, name)
	set.Vacated = all
	if len(streams) == 0 {
		return
	}
	if len(all) >= maxVacated {
		delete(all, slices.MinFunc(sortedKeys(all), func(a, b string) int {
			return cmp.Compare(all[a][0].Generation, all[b][0].Generation)
		}))
	}
	all[name] = streams
}

// inherit adds to a table those of the streams that it lacks. They start in a new generation, so
// readers see a gap.
func (set *settings) inherit(t *metaapi.Table, streams []metaapi.Stream, now time.Time) {
	t.Streams = slices.Clone(t.Streams)
	for _, s := range streams {
		if !slices.ContainsFunc(t.Streams, func(own metaapi.Stream) bool { return own.Name == s.Name }) {
			s.Generation, s.Draining = set.nextGeneration(now), false
			t.Streams = append(t.Streams, s)
		}
	}
	links.SortStreams(t.Streams)
}
