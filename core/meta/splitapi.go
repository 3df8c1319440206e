package meta

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"net/http"
	"slices"
	"strconv"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// This file checks, starts and reports on splits. splitter.go carries them out.

// SplitChecks are the features' preconditions for a split. Both may be nil.
type SplitChecks struct {
	// Blocks reports whether a running job must end before the table is split. It must not block.
	Blocks func(j *job.Job, t *metaapi.Table) bool
	// Links checks that the clusters linked to the table can follow a split. It may call them.
	Links func(ctx context.Context, t metaapi.Table, count int32) error
}

// planSplit checks whether a table can be split into count partitions now. by is the job that asks,
// "" for none.
func (l *leading) planSplit(t *metaapi.Table, count int32, by string) (admin.SplitPlan, outcome) {
	plan := admin.SplitPlan{Table: t.Name, TableID: t.ID, From: int(t.PartitionCount), To: int(count), Links: l.state.LinkNames(t.ID)}
	if other := l.state.splitJob(t); other != nil && other.ID != by {
		return plan, failed(wire.ErrBusy, "table %q is already being split: run pegasus job watch %s", t.Name, other.ID)
	}
	switch now := t.PartitionCount; {
	case t.Split != nil:
		return plan, failed(wire.ErrBusy, "table %q is already being split: see pegasus table describe %[1]s", t.Name)
	case t.Status != metaapi.TableAvailable:
		return plan, failed(wire.ErrInvalidState, "table %q is %s: only an available table can be split", t.Name, t.Status)
	case count == now:
		return plan, failed(wire.ErrInvalidParameters, "table %q already has %s", t.Name, units.Plural(now, "partition"))
	case count < now:
		return plan, failed(wire.ErrInvalidParameters,
			"table %q has %d partitions, and partitions cannot be merged: restore a backup into a table with fewer", t.Name, now)
	case count > l.opts.MaxPartitions:
		return plan, failed(wire.ErrInvalidParameters, "partition count %d: a table can have at most %d", count, l.opts.MaxPartitions)
	case count%now != 0 || bits.OnesCount32(uint32(count/now)) != 1:
		return plan, failed(wire.ErrInvalidParameters,
			"partition count %d: each split doubles the %s of table %q, so choose %d, %d, ...", count, units.Plural(now, "partition"), t.Name, 2*now, 4*now)
	}
	if err := l.requireVersion(metaapi.Version2, "a partition split"); err != nil {
		return plan, failed(wire.ErrInvalidState, "%v", err)
	}
	if l.state.version.Finalized < metaapi.Version4 && l.parts.hasOrphans(t) {
		return plan, failed(wire.ErrInvalidState, "table %q has replicas from a split that was undone: save and discard them as in docs/runbooks/damage.md", t.Name)
	}
	if out := l.allowPartitions(count); !out.ok() {
		return plan, out
	}
	if out := l.state.frozen(); !out.ok() {
		return plan, out
	}
	for _, id := range slices.Sorted(maps.Keys(l.state.jobs)) {
		if j, blocks := l.state.jobs[id], l.opts.Split.Blocks; !j.Ended() && blocks != nil && blocks(j, t) {
			return plan, failed(wire.ErrInvalidState,
				"%s job %s is using table %q: wait for it with pegasus job watch %[2]s, or cancel it", j.Kind, j.ID, t.Name)
		}
	}
	for _, p := range l.state.partitionsOf(t) {
		if h := l.parts.healthOf(t, p); !h.writable || h.liveVoters < int(t.ReplicaCount) {
			return plan, failed(wire.ErrInvalidState, "partition %s of table %q is not healthy, with %d of %d replicas up to date: "+
				"retry when pegasus cluster health reports no problem", p.ID, t.Name, h.liveVoters, t.ReplicaCount)
		}
	}
	out := l.nodes.checkRoomForSplit(t, count)
	if !out.ok() {
		return plan, out
	}
	plan.Bytes, out = l.splits.checkSpace(t)
	return plan, out
}

// checkSpace requires as much free space on each disk as the table's replicas take there. Parent
// and child share their files at first, and each keeps them until it has rewritten its half.
func (sp *splitter) checkSpace(t *metaapi.Table) (total uint64, _ outcome) {
	used := map[keys.NodeID]map[string]uint64{} // by data directory; "" on a node that has only one
	for _, p := range sp.state.partitionsOf(t) {
		for _, m := range p.all() {
			if r := sp.nodes.report(p.ID, m); r != nil {
				if used[m.Node] == nil {
					used[m.Node] = map[string]uint64{}
				}
				used[m.Node][r.Dir] += r.SizeBytes
				total += r.SizeBytes
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(used)) {
		hb := sp.nodes.last(id).hb
		if hb.Impaired != "" && !hb.Slow {
			return total, failed(wire.ErrInvalidState, "node %d cannot create replicas: %s", id, hb.Impaired)
		}
		for _, d := range hb.Disks {
			need := used[id][d.Dir]
			if !d.NoReplicas {
				need += used[id][""]
			}
			free := d.AvailableBytes - min(d.AvailableBytes, d.CapacityBytes/100*uint64(sp.opts.FullPercent))
			if free < need {
				return total, failed(wire.ErrInvalidState,
					"node %d needs up to %d MiB in %s to split table %q, and has %d MiB beyond the %d %% that must stay free: free space or add nodes first",
					id, (need-1)>>20+1, d.Dir, t.Name, free>>20, sp.opts.FullPercent)
			}
		}
	}
	return total, done
}

// splitJob returns the oldest running job that splits a table, or nil.
func (s *state) splitJob(t *metaapi.Table) (oldest *job.Job) {
	for _, id := range slices.Sorted(maps.Keys(s.jobs)) {
		j := s.jobs[id]
		if j.Kind != admin.SplitKind || j.Ended() {
			continue
		}
		mine := splitSpecOf(j).Table == t.Name || t.Split != nil && t.Split.Job == j.ID
		if mine && (oldest == nil || j.CreateUnix < oldest.CreateUnix) {
			oldest = j
		}
	}
	return oldest
}

func splitSpecOf(j *job.Job) (spec admin.SplitSpec) {
	_ = json.Unmarshal(j.Spec, &spec) // it was checked when the job was created
	return spec
}

// checkSplit is planSplit by the table's name, followed by the checks of other clusters.
func (s *Service) checkSplit(ctx context.Context, name string, count int32, by string) (plan admin.SplitPlan, out outcome) {
	var table metaapi.Table
	out = s.view(func(l *leading) outcome {
		t, out := l.state.tableNamed(name)
		if out.ok() {
			table = *t
			plan, out = l.planSplit(t, count, by)
		}
		return out
	})
	if out.ok() && s.opts.Split.Links != nil {
		if err := s.opts.Split.Links(ctx, table, count); err != nil {
			out = failed(wire.ErrInvalidState, "%v", err)
		}
	}
	return plan, out
}

func (s *Service) planSplitAPI(r *http.Request, _ none) (admin.SplitPlan, outcome) {
	count, err := strconv.Atoi(r.FormValue("partitions"))
	if err != nil || count < 1 {
		return admin.SplitPlan{}, failed(wire.ErrInvalidParameters, "partitions %q: want the partition count after the split", r.FormValue("partitions"))
	}
	plan, out := s.checkSplit(r.Context(), r.PathValue("table"), count32(count), "")
	if out.code == wire.ErrBusy {
		out.code = wire.ErrInvalidState
	}
	return plan, out
}

// CheckSplit returns the id of a table if the job with this id can split it as spec says.
func (s *Service) CheckSplit(ctx context.Context, job string, spec admin.SplitSpec) (table int32, err error) {
	plan, out := s.checkSplit(ctx, spec.Table, count32(spec.Partitions), job)
	if !out.ok() {
		return 0, errors.New(out.hint)
	}
	return plan.TableID, nil
}

// BeginSplit starts to double the partitions of a table. From then on the split cannot be stopped.
// It does nothing if the split from that count has already begun. answered is called exactly once.
func (s *Service) BeginSplit(table int32, split metaapi.TableSplit, answered func(error)) {
	s.decide(func(tx *tx) outcome { return tx.beginSplit(table, split) }, func(out outcome) {
		if !out.ok() {
			answered(errors.New(out.hint))
			return
		}
		answered(nil)
	})
}

func (tx *tx) beginSplit(table int32, split metaapi.TableSplit) outcome {
	t := tx.state().tables[table]
	switch {
	case t == nil:
		return failed(wire.ErrAppNotExist, "there is no table with id %d", table)
	case t.PartitionCount > split.From || t.Split != nil && t.Split.From == split.From:
		return done
	}
	if j := tx.state().jobs[split.Job]; j != nil && j.Phase == job.Cancelling {
		return failed(wire.ErrInvalidState, "job %s is being cancelled", j.ID)
	}
	if _, out := tx.l.planSplit(t, 2*split.From, split.Job); !out.ok() {
		return out
	}
	next := *t
	split.Phase = metaapi.SplitPreparing
	split.Lineage = tx.newLineage(t)
	next.Split = &split
	tx.putTable(&next)
	tx.l.log.Info("partition split begins", "table", t.Name, "from", split.From, "job", split.Job)
	return done
}

// SplitProgress is the progress of a table's split.
type SplitProgress struct {
	Table metaapi.Table
	// Total partitions take part in the current phase, and Pending ones have not finished it.
	Total   int
	Pending []int32
	// Blocked is why the first pending partition does not finish by itself, "" if it will.
	Blocked string
}

// ErrNoTable is returned for a table that does not exist, or whose retention has expired.
var ErrNoTable = errors.New("there is no such table")

// SplitProgress describes a table and its split, if one is running.
func (s *Service) SplitProgress(table int32) (p SplitProgress, err error) {
	out := s.view(func(l *leading) outcome {
		t := l.state.tables[table]
		if t == nil {
			err = fmt.Errorf("table %d: %w", table, ErrNoTable)
			return done
		}
		p.Table = *t
		if t.Split == nil {
			return done
		}
		var pending []*partition
		pending, p.Total = l.splits.pending(t)
		for _, one := range pending {
			p.Pending = append(p.Pending, one.ID.Index)
			if p.Blocked == "" {
				p.Blocked = l.splits.blocked(t, one)
			}
		}
		return done
	})
	if !out.ok() {
		return p, s.notLeader()
	}
	return p, err
}

// blocked explains why a pending partition waits for an operator or a repair.
func (sp *splitter) blocked(t *metaapi.Table, p *partition) string {
	child := sp.state.childOf(p, t.Split.From)
	switch {
	case t.Split.Paused:
		return "paused with admin-cli: continue with partition-split restart"
	case sp.parts.hasNoQuorum(p):
		return fmt.Sprintf("partition %d of table %s has no quorum: see pegasus cluster health", p.ID.Index, t.Name)
	case child == nil:
		return ""
	}
	for _, m := range child.all() {
		if r := sp.nodes.report(child.ID, m); !sp.nodes.alive(m.Node) && (r == nil || r.Applied == 0) && t.Split.Phase == metaapi.SplitPurging {
			return fmt.Sprintf("partition %s keeps the rows of %s until node %d returns or is replaced", p.ID, child.ID, m.Node)
		}
		if seen := sp.nodes.last(m.Node); !m.Confirmed && sp.nodes.alive(m.Node) && seen.hb.Impaired != "" {
			return fmt.Sprintf("node %d cannot create partition %s: %s", m.Node, child.ID, seen.hb.Impaired)
		}
	}
	return ""
}
