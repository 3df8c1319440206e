package linker

import (
	"context"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// liveWriters is archive.Options.Writers. No peer can take over a table that publishes to no link, so its descriptor says
// enough. The peers of the other tables count as silent if the control plane does not answer, and the archive continues.
func (l *Linker) liveWriters(ctx context.Context, q writers.Query) map[int32]writers.Live {
	if l.opts.ClusterVersion() < metaapi.Version5 {
		return nil
	}
	live := map[int32]writers.Live{}
	var published []int32
	for _, id := range q.Tables {
		t := l.anyTable(id)
		if t == nil {
			continue
		}
		live[id] = writers.Live{Other: t.OtherWriter}
		if slices.ContainsFunc(t.Streams, isOfLink) {
			live[id] = writers.Live{Other: t.OtherWriter, Silent: writers.Unnamed}
			published = append(published, id)
		}
	}
	if len(published) == 0 {
		return live
	}
	answer, err := l.opts.Writers(ctx, writers.Query{Tables: published, Age: q.Age})
	if err != nil {
		l.opts.Logger.Debug("cannot ask the control plane whether another cluster has taken tables over", "error", err)
	}
	maps.Copy(live, answer)
	return live
}

// isOfLink reports whether a stream is neither a log archive nor a change feed.
func isOfLink(s metaapi.Stream) bool { return !s.Standing && s.Feed == nil }
