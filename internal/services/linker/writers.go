package linker

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// writersTimeout is how long a segment of a log archive waits for the control plane.
const writersTimeout = 2 * time.Second

// liveWriters is archive.Options.Writers. No peer can take over a table that publishes to no link, so its descriptor says
// enough. The peers of the other tables count as silent if the control plane does not answer, and the archive continues.
func (l *Linker) liveWriters(ctx context.Context, tables []int32) map[int32]writers.Live {
	if l.opts.ClusterVersion() < metaapi.Version5 {
		return nil
	}
	live := map[int32]writers.Live{}
	var published []int32
	for _, id := range tables {
		t := l.anyTable(id)
		if t == nil {
			continue
		}
		live[id] = writers.Live{Other: t.OtherWriter}
		if slices.ContainsFunc(t.Streams, func(s metaapi.Stream) bool { return !s.Standing && s.Feed == nil }) {
			live[id] = writers.Live{Other: t.OtherWriter, Silent: writers.Unnamed}
			published = append(published, id)
		}
	}
	if len(published) == 0 {
		return live
	}
	ctx, cancel := context.WithTimeout(ctx, writersTimeout)
	defer cancel()
	answer, err := l.opts.Writers(ctx, published)
	if err != nil {
		l.opts.Logger.Debug("cannot ask the control plane whether another cluster has taken tables over", "error", err)
	}
	maps.Copy(live, answer)
	return live
}
