package server

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

const (
	// reportPause is the pause between two looks for the nodes' first reports.
	reportPause = 100 * time.Millisecond
	// historyWithin is how long a restore waits for partitions to elect leaders and report their
	// histories. It then goes on with a warning, because they may be lost for good.
	historyWithin = 10 * time.Second
)

// plan answers with the plan that a restore job would follow now.
func (r *restores) plan(req *http.Request, spec restore.Spec) (*restore.Outline, error) {
	if err := spec.Check(); err != nil {
		return nil, &admin.RefusedError{Status: http.StatusBadRequest, Code: string(wire.ErrInvalidParameters), Message: err.Error()}
	}
	known, err := r.histories.known(req.Context())
	if err != nil {
		return nil, err
	}
	files, err := r.remote.openExisting(req.Context(), spec.From)
	if err != nil {
		return restore.Refused(err), nil
	}
	defer files.Close() // nothing is written
	folder, err := store.Open(req.Context(), files)
	if err != nil {
		return restore.Refused(err), nil
	}
	return spec.Outline(req.Context(), folder.WithKey(r.key), known), nil
}

// histories has what the nodes have reported about their tables' histories and their keys.
type histories struct{ meta *controlPlane }

// known is restore.Worker.Known. It waits until a new leader has heard each node or given it up.
func (h histories) known(ctx context.Context) (restore.Known, error) {
	rings := h.meta.BackupKeys()
	for ; len(rings.Unheard) > 0; rings = h.meta.BackupKeys() {
		if err := retry.Sleep(ctx, reportPause); err != nil {
			return restore.Known{}, err
		}
	}
	inv, err := h.meta.Inventory(nil)
	if err != nil {
		return restore.Known{}, err
	}
	known := h.reported(rings)
	known.ClusterUUID = inv.Cluster.UUID
	known.Tables, known.OtherWriters = map[string]int32{}, map[string]writers.Other{}
	known.Incarnations = map[int32]archive.Incarnation{}
	for i := range inv.Tables {
		t := &inv.Tables[i]
		known.Tables[t.Name], known.Incarnations[t.ID] = t.ID, archive.LiveIncarnation(inv.Cluster.CreateUnix, t.CreateUnix)
		known.OtherWriters[t.Name] = t.OtherWriter
	}
	deadline := time.Now().Add(historyWithin)
	known.Live = func(table int32) (archive.Live, []int32) {
		for {
			if live, silent := h.live(table); len(silent) == 0 || time.Now().After(deadline) || retry.Sleep(ctx, reportPause) != nil {
				return live, silent
			}
		}
	}
	return known, nil
}

// reported returns what the nodes have said about histories and keys. All live data nodes must have a
// key, because any of them may be the one that restores a partition.
func (h histories) reported(k meta.KeyRings) restore.Known {
	nodes := slices.Sorted(maps.Keys(k.Rings))
	firstWithout := func(key string) int {
		return slices.IndexFunc(nodes, func(n keys.NodeID) bool { return !slices.Contains(k.Rings[n].Decrypts, key) })
	}
	known := restore.Known{Live: h.live, HasKey: func(key string) bool { return firstWithout(key) < 0 }}
	for _, n := range nodes {
		if key := k.Rings[n].Encrypts; key != "" && !known.HasKey(key) {
			known.KeysDiffer = fmt.Sprintf("node %d lacks key %s, which node %d encrypts with", nodes[firstWithout(key)], key, n)
			break
		}
	}
	if len(k.Old) > 0 { // a red status would stop the rolling upgrade that ends this
		known.KeysUnchecked = fmt.Sprintf("node %d runs an earlier release, which does not name its key", k.Old[0])
	}
	if len(k.Unheard) > 0 {
		known.KeysUnknown = fmt.Sprintf("node %d has not reported to the control plane's new leader yet", k.Unheard[0])
	} else if len(nodes)+len(k.Old) == 0 {
		known.KeysUnknown = "no data node is alive"
	}
	return known
}

// live is restore.Known.Live.
func (h histories) live(table int32) (archive.Live, []int32) {
	live := archive.Live{}
	reported, silent := h.meta.Timelines(table)
	for partition, data := range reported {
		if timelines, err := stream.DecodeTimelines(data); err == nil {
			live[partition] = timelines
		}
	}
	return live, silent
}

// incarnations is create.Worker.Incarnations.
func (h histories) incarnations() (map[int32]archive.Incarnation, error) {
	inv, err := h.meta.Inventory(nil)
	if err != nil {
		return nil, err
	}
	created, err := h.meta.CreationTimes()
	all := map[int32]archive.Incarnation{}
	for id, at := range created {
		all[id] = archive.LiveIncarnation(inv.Cluster.CreateUnix, at)
	}
	return all, err
}
