package linker

import (
	"context"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Resolved implements meta.Options.PeerResolved. It reads the records that the partitions keep of their resyncs.
func (r *Remotes) Resolved(ctx context.Context, metas []string, k *admin.Link) (int64, error) {
	_, reach, err := r.reach(metas)
	if err != nil {
		return 0, err
	}
	nodes, err := direct.Open(ctx, reach)
	if err != nil {
		return 0, err
	}
	defer nodes.Close()
	table, err := nodes.Table(ctx, k.Table)
	if err != nil {
		return 0, err
	}
	heads, err := nodes.Heads(ctx, table, false)
	if err != nil {
		return 0, err
	}
	return resolved(k, heads)
}

func resolved(k *admin.Link, heads []export.Header) (int64, error) {
	number := k.Seed
	for i := range heads {
		h := &heads[i]
		var finished []bool
		for _, s := range h.Seeds { // a newer record stands for that of a replaced table
			if last := h.LastSeed(&export.Header{Cluster: k.RemoteID, Partition: s.Source.Partition, Partitions: s.Partitions}); last != nil {
				number, finished = min(number, last.Resolved), append(finished, last.Done && last.Number >= k.Seed)
			}
		}
		if len(finished) == 0 || slices.Contains(finished, false) {
			return 0, fmt.Errorf("link %s: partition %d has yet to finish its resync", k.Name, h.Partition)
		}
	}
	return number, nil
}
