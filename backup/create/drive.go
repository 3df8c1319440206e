package create

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	// Nodes are polled every askAtMostEvery at first, soon every askEvery, and every askAtLeastEvery
	// while partitions take long.
	askAtMostEvery, askEvery, askAtLeastEvery = 50 * time.Millisecond, 250 * time.Millisecond, 10 * time.Second

	askTimeout = 5 * time.Second
	// lastCopyPatience multiplies Worker.Patience for a silent node that may have the only checkpoint.
	lastCopyPatience = 10
	// perNode is how many partitions a node stores at a time.
	perNode = 2
	// triesInARow is how often a node may fail to store a partition before another one tries.
	triesInARow = 2
	// stalledAfter is how long nothing may get on before the job fails.
	stalledAfter = 30 * time.Minute
	// maxFutile is how many attempts may fail without getting further than earlier ones, once
	// stalledAfter has passed.
	maxFutile = 6
)

// part is one partition on its way into the folder.
type part struct {
	id     keys.PartitionID
	there  map[keys.NodeID][]File // checkpoints that are known, by their nodes
	last   *backedUp              // the same partition in the newest backup that has it, nil for none
	bytes  int64                  // of the checkpoint that is stored
	at     keys.NodeID            // who stores it, 0 = nobody yet
	done   int64                  // bytes that have found their place
	work   int64                  // Part.WorkBytes, as last reported
	stored *Stored

	most   map[keys.NodeID]int64 // done, at its highest: an attempt begins at 0 again
	failed map[keys.NodeID]int   // attempts
}

func (p *part) assign(node keys.NodeID) {
	p.at = node
	p.done = 0
	p.bytes = 0
	for _, f := range p.there[node] {
		p.bytes += f.Bytes
	}
}

// drive brings all partitions of a cut into the folder.
type drive struct {
	w     *Worker
	h     *job.Handle
	ask   Question
	parts []*part
	byID  map[keys.PartitionID]*part

	heard map[keys.NodeID]time.Time // when a node answered last
	why   string                    // what went wrong last
	moved time.Time                 // when an attempt last got further than those before it

	worked   time.Time // when a node last did any work, even if it repeated a failed attempt
	finished time.Time // when the last partition was stored
	futile   int       // failed attempts since moved
}

// store returns the partitions of a cut, in order, once all of them are in the folder. earlier are the
// backups that it has built on, newest first.
func (w *Worker) store(
	ctx context.Context, h *job.Handle, spec *Spec, s *store.Store, state *saved,
) (_ []*part, earlier []*manifest.Manifest, _ error) {
	d := &drive{
		w: w, h: h, byID: map[keys.PartitionID]*part{}, heard: map[keys.NodeID]time.Time{},
		ask: Question{
			Job: h.ID(), Cut: state.Cut.ID, To: spec.To, BytesPerSecond: spec.BytesPerSecond, AtSeconds: keys.ExpiryNow(state.Cut.Time.Time()),
		},
	}
	last, earlier, err := w.newest(ctx, h.ID(), s, state.Tables)
	if err != nil {
		return nil, nil, err
	}
	for _, b := range last {
		b.digestOptional = w.compact() && b.backup.SameWeek(state.Backup)
	}
	for _, id := range partitionsOf(state.Tables) {
		p := &part{id: id, there: map[keys.NodeID][]File{}, last: last[id], most: map[keys.NodeID]int64{}, failed: map[keys.NodeID]int{}}
		d.parts, d.byID[id] = append(d.parts, p), p
	}
	if err := d.find(ctx, state.voters()); err != nil {
		return nil, nil, err
	}
	if err := d.recheck(ctx, s); err != nil {
		return nil, nil, err
	}
	left := d.left()
	err = d.run(ctx, state.voters())
	if d.left() < left {
		state.Cuts = 0
	}
	return d.parts, earlier, err
}

// run polls the nodes until every partition is stored.
func (d *drive) run(ctx context.Context, voters map[keys.PartitionID][]keys.NodeID) error {
	for _, p := range d.parts {
		if p.last != nil {
			p.last.usable = false // recheck has run: a later find must not adopt unchecked files
		}
	}
	now := time.Now()
	d.moved = now
	d.worked = now
	d.finished = now
	for d.left() > 0 {
		left := d.left()
		if err := d.step(ctx); err != nil {
			return err
		}
		if d.unknown() { // a node that was written off hours ago may be back
			if err := d.find(ctx, voters); err != nil {
				return err
			}
		}
		if d.left() < left { // a node is free for its next partition
			continue
		}
		if err := retry.Sleep(ctx, pollPause(time.Since(d.finished))); err != nil {
			return err
		}
	}
	return nil
}

// pollPause is the time between two polls of a wait that has lasted so long. It is short at first,
// because a node idles from the end of a small partition until the next poll.
func pollPause(waited time.Duration) time.Duration {
	return min(max(waited/100, min(waited/10, askEvery), askAtMostEvery), askAtLeastEvery)
}

// backedUp is a partition in an earlier backup.
type backedUp struct {
	manifest.Partition
	backup manifest.ID
	files  map[File]bool
	usable bool // under the key of today

	digestOptional bool // in the new backup (D3)
}

// holds says whether file is one of it: by its name and size, which is good enough to choose by.
func (b *backedUp) holds(f File) bool { return b != nil && b.files[f] }

// precedes reports whether a checkpoint's log continues the one that was backed up. Without
// timelines, only a term that has not changed speaks for that.
func (b *backedUp) precedes(c *Part) bool {
	if b.Epoch != c.Epoch || b.RaftIndex > c.Index {
		return false
	}
	if b.Timeline == "" && c.Timelines.IsZero() {
		return b.RaftTerm == c.Term
	}
	return b.Timeline != "" && b.Timeline == timelineAt(c.Timelines, b.RaftIndex)
}

// still returns the partition as it was, at the place of a checkpoint, if no row has changed up to there, and none has expired.
// Files with foreign rows are not carried forward: the replica has purged them, or soon will.
// An unknown digest stays unknown, whatever has expired, until a digest is due.
func (b *backedUp) still(c *Part, atSeconds uint32) (*Stored, bool) {
	if b == nil || !b.usable || b.ForeignRows || !b.precedes(c) || c.RowsAt > b.RaftIndex || b.Digest.Unknown && !b.digestOptional ||
		b.Digest.AtSeconds > atSeconds || b.Digest.NextExpiry != 0 && b.Digest.NextExpiry <= atSeconds {
		return nil, false
	}
	same := &Stored{Partition: b.Partition}
	same.Partition.Digest.AtSeconds = atSeconds
	same.Partition.RaftIndex = c.Index
	same.Partition.RaftTerm = c.Term
	same.Partition.HLCMicros = c.HLC
	same.Partition.Timeline = timelineAt(c.Timelines, c.Index)
	for _, f := range b.Files {
		same.Uploaded.Bytes += f.Bytes
	}
	return same, true
}

// lookedAt is how many backups, from the newest on, are looked at for the tables that are to be backed up. A table that is in none of them is stored whole.
const lookedAt = 30

// newest says what the newest backup that has it has of each partition of these tables. These backups stay until the job lets go of its pins.
func (w *Worker) newest(
	ctx context.Context, job string, s *store.Store, tables []Table,
) (_ map[keys.PartitionID]*backedUp, used []*manifest.Manifest, _ error) {
	ids, err := s.Backups(ctx)
	if err != nil {
		return nil, nil, err
	}
	wanted, all := map[int32]int32{}, map[keys.PartitionID]*backedUp{} // wanted: partitions by table
	signed := false                                                    // from cluster version 3 on
	for i := range tables {
		wanted[tables[i].ID] = tables[i].PartitionCount
		signed = signed || tables[i].CreatedUnix != 0 || tables[i].Archived
	}
	s = s.WithKey(w.Key)
	for _, id := range slices.Backward(ids[max(0, len(ids)-lookedAt):]) {
		if len(wanted) == 0 {
			break
		}
		m, err := s.Manifest(ctx, id)
		if err == nil && slices.ContainsFunc(m.Tables, func(t manifest.Table) bool { return wanted[t.ID] > 0 }) {
			if m, err = s.Rely(ctx, job+lastPin+string(id), "a new backup reuses its files", id); err == nil {
				used = append(used, m)
			}
		}
		if errors.Is(err, store.ErrNoBackup) || errors.Is(err, manifest.ErrInvalid) { // removed just now, or damaged: verify says so
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		for i := range m.Tables {
			if partitions := wanted[m.Tables[i].ID]; partitions > 0 {
				delete(wanted, m.Tables[i].ID)
				w.note(all, m, &m.Tables[i], partitions, signed)
			}
		}
	}
	return all, used, nil
}

// note adds the partitions of a table in a backup. partitions is its count now. signed says
// that a key would authenticate the new backup.
func (w *Worker) note(all map[keys.PartitionID]*backedUp, m *manifest.Manifest, t *manifest.Table, partitions int32, signed bool) {
	usable := m.Encryption == nil && w.Key.ID() == "" || m.Encryption != nil && m.Encryption.KeyID == w.Key.ID()
	// An authenticated backup must not vouch for a manifest that anybody could have changed.
	usable = usable && (m.Encryption == nil || !signed || m.Authenticated())
	usable = usable && (m.Format <= manifest.AuthenticatedFormat || w.compact()) // disks may have been rolled back
	for _, p := range t.Partitions {
		b := &backedUp{Partition: p, backup: m.ID, files: map[File]bool{}, usable: usable && p.KeyID == ""}
		for _, f := range p.Files {
			b.files[File{f.Name, f.Bytes}] = true
		}
		all[keys.PartitionID{Table: t.ID, Index: p.Index}] = b
		// Children that have split off since then share files with it, but not its rows.
		for child := p.Index + t.PartitionCount; child < partitions; child += t.PartitionCount {
			all[keys.PartitionID{Table: t.ID, Index: child}] = &backedUp{Partition: p, backup: m.ID, files: b.files}
		}
	}
}

// lastPin stands between the names of a job and of the backup that it relies on.
const lastPin = "-from-"

// unpin lets go of everything that a job has pinned.
func unpin(ctx context.Context, s *store.Store, job string) error {
	pins, err := s.Pins(ctx)
	if err != nil {
		return err
	}
	for _, p := range pins {
		if strings.HasPrefix(p.Name, job+lastPin) {
			err = errors.Join(err, s.Unpin(ctx, p.Name))
		}
	}
	return errors.Join(err, s.Unpin(ctx, job))
}

// find asks all voters for their checkpoints, until each has answered or the time is over.
func (d *drive) find(ctx context.Context, voters map[keys.PartitionID][]keys.NodeID) error {
	asked := map[keys.NodeID][]keys.PartitionID{}
	for _, p := range d.parts {
		if p.stored != nil {
			continue
		}
		for _, node := range voters[p.id] {
			asked[node] = append(asked[node], p.id)
		}
	}
	d.ask.Step = StepLook
	// All voters are awaited for patience, and a partition without any checkpoint for within.
	patience, within := d.w.Patience, lastCopyPatience*d.w.Patience
	for began := time.Now(); len(asked) > 0 && (time.Since(began) < patience || d.unknown() && time.Since(began) < within); {
		patience, within = d.w.Patience, lastCopyPatience*d.w.Patience
		var mu sync.Mutex
		wait := map[keys.NodeID][]keys.PartitionID{}
		d.w.askAll(ctx, asked, d.ask, func(node keys.NodeID, list []keys.PartitionID, a *Answer, err error) {
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				d.why = err.Error()
				wait[node] = list
				return
			}
			d.heard[node] = time.Now()
			for i, id := range list {
				switch found := &a.Parts[i]; {
				case found.Ready:
					p := d.byID[id]
					p.there[node] = found.Files
					if same, ok := p.last.still(found, d.ask.AtSeconds); ok {
						p.stored, p.at = same, 0
					} else if found.Started && p.stored == nil && p.at == 0 {
						p.assign(node)
					}
				case !found.Gone: // the node is still writing the checkpoint
					wait[node], within = append(wait[node], id), stalledAfter
					if last := d.byID[id].last; last != nil && keys.NodeID(last.Node) == node {
						patience = lastCopyPatience * d.w.Patience // another node would upload all files anew
					}
				}
			}
		})
		if asked = wait; len(asked) > 0 {
			if err := retry.Sleep(ctx, min(pollPause(time.Since(began)), askEvery)); err != nil {
				return err
			}
		}
	}
	return nil
}

// recheck has partitions stored anew that were to be taken over from the newest backup, and of which a file has got lost there.
func (d *drive) recheck(ctx context.Context, s *store.Store) error {
	files, err := s.WithKey(d.w.Key).Writer(ctx, d.h.ID())
	if err != nil {
		return err
	}
	for _, p := range d.parts {
		if p.stored == nil {
			continue
		}
		there, err := files.Has(ctx, p.stored.Partition.Files)
		if err != nil {
			return err
		}
		if !there {
			d.w.Logger.Warn("the newest backup lacks files of a partition; uploading them again", "job", d.h.ID(), "partition", p.id)
			p.stored = nil
		}
	}
	return nil
}

// unknown says whether a partition has no checkpoint yet.
func (d *drive) unknown() bool {
	return slices.ContainsFunc(d.parts, func(p *part) bool { return p.stored == nil && len(p.there) == 0 })
}

func (d *drive) left() (n int) {
	for _, p := range d.parts {
		if p.stored == nil {
			n++
		}
	}
	return n
}

// choose gives partitions to nodes, each to the one that has most files in common with the newest backup. Replicas that were written to in step have files
// of equal names and sizes, and of different content: then to the one that has stored them. Where that says nothing, to the one with the least to do.
// Those that have failed come last.
func choose(parts []*part) error {
	load := map[keys.NodeID]int64{}
	for _, p := range parts {
		if p.stored == nil && p.at != 0 {
			load[p.at] += p.bytes + 1
		}
	}
	for _, p := range parts {
		if p.stored != nil || p.at != 0 {
			continue
		}
		if len(p.there) == 0 {
			return fmt.Errorf("partition %s: %w", p.id, errLost)
		}
		best, most := keys.NodeID(0), int64(0)
		for node, files := range p.there {
			shared := int64(0)
			for _, f := range files {
				if p.last.holds(f) && f.Bytes > manifest.InlineBytes {
					shared += f.Bytes
				}
			}
			if shared > 0 && node == keys.NodeID(p.last.Node) {
				shared++ // it comes before its equals
			}
			if best == 0 || cmp.Or(
				cmp.Compare(p.failed[node], p.failed[best]), cmp.Compare(most, shared), cmp.Compare(load[node], load[best]), cmp.Compare(node, best),
			) < 0 {
				best, most = node, shared
			}
		}
		p.assign(best)
		load[best] += p.bytes + 1
	}
	return nil
}

// step asks each node how its partitions get on, and takes them from those that have lost them.
func (d *drive) step(ctx context.Context) error {
	if err := choose(d.parts); err != nil {
		return fmt.Errorf("%w; %s", err, d.why)
	}
	asked := map[keys.NodeID][]keys.PartitionID{}
	d.ask.DigestOptional = nil
	for _, p := range d.parts {
		if p.stored == nil && len(asked[p.at]) < perNode {
			asked[p.at] = append(asked[p.at], p.id)
			if p.last != nil && p.last.digestOptional {
				d.ask.DigestOptional = append(d.ask.DigestOptional, p.id)
			}
		}
	}
	d.ask.Step = StepStore
	var mu sync.Mutex
	var failed error
	futile := d.futile
	d.w.askAll(ctx, asked, d.ask, func(node keys.NodeID, list []keys.PartitionID, a *Answer, err error) {
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			d.silent(node, err)
			return
		}
		d.heard[node] = time.Now()
		for i, id := range list {
			failed = errors.Join(failed, d.take(d.byID[id], node, &a.Parts[i]))
		}
	})
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if failed == nil && d.stalled(d.futile > futile) {
		failed = fmt.Errorf("no upload progress for %s: %s", stalledAfter, d.why)
	}
	d.tell()
	return failed
}

// stalled reports whether the nodes do nothing, or only repeat work that keeps failing.
func (d *drive) stalled(justFailed bool) bool {
	return time.Since(d.moved) > stalledAfter && (time.Since(d.worked) > stalledAfter || justFailed && d.futile >= maxFutile)
}

// take takes in what a node says of a partition.
func (d *drive) take(p *part, node keys.NodeID, a *Part) error {
	if trouble := cmp.Or(a.Error, a.Retrying); trouble != "" {
		d.why = fmt.Sprintf("partition %s on node %d: %s", p.id, node, trouble)
	}
	if a.WorkBytes > p.work {
		d.worked = time.Now()
	}
	p.work = a.WorkBytes
	switch {
	case a.Beyond:
		return errors.New(d.why)
	case a.Gone:
		delete(p.there, node)
		p.at = 0
	case a.Stored != nil:
		p.stored = a.Stored
		p.done = p.bytes
		d.moved = time.Now()
		d.finished, d.futile = d.moved, 0
	default:
		if p.done = a.Bytes; p.done > p.most[node] {
			p.most[node] = p.done
			d.moved = time.Now()
			d.futile = 0
		}
		if a.Error != "" {
			p.failed[node]++
			d.futile++
			if p.failed[node]%triesInARow == 0 { // its checkpoint may have rotted
				p.at = 0
			}
		}
	}
	return nil
}

// silent gives the partitions of a node that does not answer to others.
func (d *drive) silent(node keys.NodeID, err error) {
	d.why = fmt.Sprintf("node %d: %v", node, err)
	if time.Since(d.heard[node]) < d.w.Patience {
		return
	}
	for _, p := range d.parts {
		delete(p.there, node)
		if p.at == node && p.stored == nil {
			p.at = 0
		}
	}
}

// tell says how far the backup is.
func (d *drive) tell() {
	done, total := int64(0), int64(0)
	nodes := map[keys.NodeID]bool{}
	for _, p := range d.parts {
		done, total = done+p.done, total+p.bytes
		if p.stored == nil {
			nodes[p.at] = true
		}
	}
	why := fmt.Sprintf("%d of %d partitions are stored", len(d.parts)-d.left(), len(d.parts))
	if d.why != "" {
		why += "; last error: " + strings.TrimSpace(d.why)
	}
	d.h.Progress(done, total, "bytes", why)
}

// askAll asks several nodes at the same time. answer is called once for each, from several goroutines.
func (w *Worker) askAll(ctx context.Context, asked map[keys.NodeID][]keys.PartitionID, q Question, answer func(keys.NodeID, []keys.PartitionID, *Answer, error)) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for node, list := range asked {
		question := q
		question.Partitions = list
		calls.Go(func() {
			a, err := w.Cluster.Ask(ctx, node, &question)
			if err == nil && len(a.Parts) != len(list) {
				err = fmt.Errorf("the node answered for %d partitions, want %d", len(a.Parts), len(list))
			}
			answer(node, list, a, err)
		})
	}
	calls.Wait()
}
