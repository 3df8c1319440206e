package load

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// Nodes reaches the replicas of tables.
type Nodes interface {
	// Leaders are the nodes that lead the partitions of a table, in order, 0 where nobody is known to.
	Leaders(table int32) ([]keys.NodeID, error)
	// Ask has the replica that a node has of a partition carry out a step.
	Ask(ctx context.Context, node keys.NodeID, q *Query) (*Reply, error)
}

// Driver brings one load into all partitions of a table. Its methods are called one after the other, in the order in which they stand here, and
// each may be repeated, by another process too. They try again what may still succeed, until ctx ends. Nodes, Load and Table are required; zero
// values take the default named behind the field.
type Driver struct {
	Nodes   Nodes
	Load    string // its id
	Table   int32
	Cluster uint8  // whose timetag the rows get
	From    string // see State
	// SourcePartitions is the partition count of what the load takes in, or 0. Partitions of the table that read the
	// same source partitions are made together.
	SourcePartitions int32

	Parallel int           // passes that make files, at a time: 8 per node, at least 16
	Pause    time.Duration // between two questions about the same thing: 200 ms
	Patience time.Duration // a replica that does not answer for this long is left behind if a majority has the files: 5 s
}

func (d *Driver) pause() time.Duration    { return cmp.Or(d.Pause, 200*time.Millisecond) }
func (d *Driver) patience() time.Duration { return cmp.Or(d.Patience, 5*time.Second) }

// each calls fn for every partition of the table, some at a time.
func (d *Driver) each(ctx context.Context, parallel int, fn func(context.Context, keys.PartitionID) error) error {
	leaders, err := d.Nodes.Leaders(d.Table)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for i := range leaders {
		g.Go(func() error { return fn(ctx, keys.PartitionID{Table: d.Table, Index: int32(i)}) })
	}
	return g.Wait()
}

// callsAtOnce bounds the short calls of a step.
const callsAtOnce = 256

// all has every leader carry out a step.
func (d *Driver) all(ctx context.Context, q Query) error {
	return d.each(ctx, callsAtOnce, func(ctx context.Context, p keys.PartitionID) error {
		_, _, err := d.atLeader(ctx, p, q)
		return err
	})
}

// atLeader has the leader of a partition carry out a step, whoever that is by then.
func (d *Driver) atLeader(ctx context.Context, p keys.PartitionID, q Query) (*Reply, keys.NodeID, error) {
	q.Partition, q.Load.ID = p, d.Load
	for {
		leaders, err := d.Nodes.Leaders(d.Table)
		if err == nil && (int(p.Index) >= len(leaders) || leaders[p.Index] == 0) {
			err = errors.New("no leader is known")
		}
		if err == nil {
			var reply *Reply
			node := leaders[p.Index]
			reply, err = d.ask(ctx, node, &q)
			if err == nil && q.Step == Look && reply.Clock == 0 {
				err = fmt.Errorf("node %d is not its leader", node) // and may not have heard of everything
			}
			if err == nil {
				return reply, node, nil
			}
		}
		if isFinal(err) {
			return nil, 0, fmt.Errorf("partition %d: %w", p.Index, err)
		}
		if why := retry.Sleep(ctx, d.pause()); why != nil {
			return nil, 0, fmt.Errorf("%w; step %s in partition %d: %w", why, q.Step, p.Index, err)
		}
	}
}

func (d *Driver) ask(ctx context.Context, node keys.NodeID, q *Query) (*Reply, error) {
	reply, err := d.Nodes.Ask(ctx, node, q)
	if err != nil {
		return nil, err
	}
	return reply, reply.err()
}

// Clock is a timestamp at or above what the leader of any partition has stamped.
func (d *Driver) Clock(ctx context.Context) (hlc.Timestamp, error) {
	var mu sync.Mutex
	newest := hlc.Timestamp(0)
	err := d.each(ctx, callsAtOnce, func(ctx context.Context, p keys.PartitionID) error {
		reply, _, err := d.atLeader(ctx, p, Query{Step: Look})
		if err == nil {
			mu.Lock()
			newest = max(newest, reply.Clock)
			mu.Unlock()
		}
		return err
	})
	return newest, err
}

// States are what the leaders of all partitions have stored of the load, without an ID where they do not know it.
func (d *Driver) States(ctx context.Context) ([]State, error) {
	leaders, err := d.Nodes.Leaders(d.Table)
	if err != nil {
		return nil, err
	}
	states := make([]State, len(leaders))
	err = d.each(ctx, callsAtOnce, func(ctx context.Context, p keys.PartitionID) error {
		reply, _, err := d.atLeader(ctx, p, Query{Step: Look})
		states[p.Index] = reply.state()
		return err
	})
	return states, err
}

// startAhead is by how much the timetag of a load is ahead of all clocks at first: the call has to arrive before the clocks get there. Partitions that have
// started stamp with what is above it, so maxAhead is less than what clocks may differ by; it is more only where
// a round takes that long.
const startAhead, maxAhead = 20 * time.Millisecond, time.Second

// Start has every partition take part, and returns the one timetag that all have accepted (L1). With own, rows keep their timetags, and nobody
// may write to the table before the load has ended. maxTouchedBytes is how much may be written to each partition until Seal.
func (d *Driver) Start(ctx context.Context, own bool, maxTouchedBytes int64) (hlc.Timetag, error) {
	if own {
		return 0, d.all(ctx, Query{Step: Start})
	}
	ahead := startAhead
	for {
		began := time.Now()
		newest, err := d.Clock(ctx)
		if err != nil {
			return 0, err
		}
		tag := hlc.NewTimetag(newest+hlc.Timestamp(ahead.Microseconds()), d.Cluster, false)
		err = d.all(ctx, Query{Step: Start, Load: State{Timetag: tag, From: d.From, MaxTouchedBytes: maxTouchedBytes}})
		if late := (*LateError)(nil); !errors.As(err, &late) {
			return tag, err
		}
		took := time.Since(began)
		// Partitions that have started stamp above the timetag. All clocks have to get there, or each attempt would put them further ahead.
		if err := retry.Sleep(ctx, ahead); err != nil {
			return 0, err
		}
		ahead = min(2*ahead, max(maxAhead, 2*took))
	}
}

// Follow has every partition take part in a load by reference, with the timetag that it has in its cluster. Where more was written than the load
// allows for it starts over, and files have to be made anew.
func (d *Driver) Follow(ctx context.Context, tag hlc.Timetag, maxTouchedBytes int64) error {
	return d.all(ctx, Query{Step: Start, Load: State{Timetag: tag, From: d.From, ByReference: true, MaxTouchedBytes: maxTouchedBytes}})
}

// Progress is told of bytes, and of what is being tried again, "" for nothing.
type Progress func(completed, total int64, trouble string)

// Make has one replica of each partition make its files, and the others copy them. It returns the rows of all of them.
func (d *Driver) Make(ctx context.Context, kind string, spec json.RawMessage, progress Progress) (rows uint64, err error) {
	leaders, err := d.Nodes.Leaders(d.Table)
	if err != nil {
		return 0, err
	}
	batches, err := d.batches(ctx, int32(len(leaders)))
	if err != nil {
		return 0, err
	}
	sum := newSums(batches, progress)
	nodes := len(slices.Compact(slices.Sorted(slices.Values(leaders))))
	parallel := cmp.Or(d.Parallel, max(16, 8*nodes))

	ctx, stop := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { stop(d.awaitOverrun(ctx)) })
	defer watcher.Wait()
	defer stop(nil)

	g, staging := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for _, b := range batches {
		g.Go(func() error { return d.stageBatch(staging, b, kind, spec, sum) })
	}
	if err := g.Wait(); err != nil {
		return 0, err
	}
	// The first partitions may have been staged hours ago, and have moved to other nodes or been damaged since.
	err = d.each(ctx, parallel, func(ctx context.Context, p keys.PartitionID) error {
		reply, err := d.verify(ctx, p)
		state := reply.state()
		if err == nil && (!state.Made || reply.Missing > 0) {
			state, err = d.stage(ctx, batch{First: p.Index}, time.Now(), kind, spec, sum)
		}
		sum.add(state.Rows)
		return err
	})
	return sum.rows, err
}

// verify is a Look after the leader has read its files. Until the seal a damaged one can be built again, and
// afterwards one intact replica repairs the others. A call that fails is not repeated: on a slow disk it may
// always time out.
func (d *Driver) verify(ctx context.Context, p keys.PartitionID) (*Reply, error) {
	reply, leader, err := d.atLeader(ctx, p, Query{Step: Look})
	if s := reply.state(); s.Phase == Started {
		for i := 0; err == nil && i < len(s.Files); i++ {
			_, _ = d.ask(ctx, leader, &Query{Step: Look, Partition: p, Load: State{ID: d.Load, Files: s.Files[i : i+1]}})
			reply, leader, err = d.atLeader(ctx, p, Query{Step: Look})
		}
	}
	return reply, err
}

// overrunPauses is the interval between two checks for an overrun, in units of Driver.Pause.
const overrunPauses = 150

// awaitOverrun returns ErrOverrun once a partition has had too many concurrent writes, or why ctx
// ended. Seal would find that out too, but only after all files were made.
func (d *Driver) awaitOverrun(ctx context.Context) error {
	for {
		if err := retry.Sleep(ctx, overrunPauses*d.pause()); err != nil {
			return err
		}
		states, _ := d.States(ctx) // staging runs into the same error, and reports it
		if p := slices.IndexFunc(states, func(s State) bool { return s.Phase == Overrun }); p >= 0 {
			return fmt.Errorf("partition %d: %w", p, ErrOverrun)
		}
	}
}

// errFilesLost reports that all replicas that had the staged files have left the partition, or stay silent.
var errFilesLost = errors.New("no replica has the staged files any longer")

// stage gets the files of a batch's first partition to its members, and makes them again if they are lost.
// began is when the work on them did.
func (d *Driver) stage(ctx context.Context, b batch, began time.Time, kind string, spec json.RawMessage, sum *sums) (State, error) {
	for again := false; ; again = true {
		state, err := d.make(ctx, &b, kind, spec, again, sum)
		if err == nil {
			err = d.spread(ctx, keys.PartitionID{Table: d.Table, Index: b.First}, d.patienceAfter(time.Since(began)), sum)
		}
		if !errors.Is(err, errFilesLost) {
			return state, err
		}
	}
}

// make has the files of a batch made, and those of its first partition stored with its state; with again, even if they
// were before. The batch gets the node that has made them.
func (d *Driver) make(ctx context.Context, b *batch, kind string, spec json.RawMessage, again bool, sum *sums) (State, error) {
	p := keys.PartitionID{Table: d.Table, Index: b.First}
	for turn := int(p.Index); ; turn++ {
		reply, leader, err := d.atLeader(ctx, p, Query{Step: Look})
		if err != nil || reply.Load.Made && !again || reply.Load.Phase != Started {
			if err == nil && reply.Load.Phase != Started && !reply.Load.Made {
				err = fmt.Errorf("partition %d: %w", p.Index, cmp.Or(phaseError(reply.Load.Phase), ErrUnknown))
			}
			return reply.state(), err
		}
		// Those that do not lead come first: the leader has the clients' work.
		nodes := slices.DeleteFunc(slices.Clone(reply.Members), func(n keys.NodeID) bool { return n == leader && len(reply.Members) > 1 })
		slices.Sort(nodes)
		start := State{ID: d.Load, Timetag: reply.Load.Timetag, Index: reply.Load.Index}
		node := nodes[turn%len(nodes)]
		q, failures := &Query{Step: Make, Partition: p, Load: start, Kind: kind, Spec: spec}, turn-int(p.Index)
		switch {
		case failures == 0 && reply.Load.Sync:
			node = d.furthest(ctx, p, reply.Members, nodes[rand.IntN(len(nodes))]) // the last attempt may have failed for its node
		case failures == 0 && slices.Contains(reply.Members, b.Node):
			node = b.Node
		}
		if failures <= len(nodes) { // later, a sibling may be what fails
			q.Siblings = b.Siblings
		}
		files, err := d.makeAt(ctx, node, q, sum)
		if why := context.Cause(ctx); why != nil {
			return State{}, fmt.Errorf("%w; partition %d: %w", why, p.Index, cmp.Or(err, why))
		}
		if isFinal(err) {
			return State{}, fmt.Errorf("partition %d: %w", p.Index, err)
		}
		if err != nil { // another replica may do better
			if err := retry.Sleep(ctx, d.pause()); err != nil {
				return State{}, err
			}
			continue
		}
		b.Node = node
		start.Files = files.Files
		start.MaxTimetag = files.MaxTimetag
		start.Rows = files.Rows
		start.Sum = files.Sum
		reply, _, err = d.atLeader(ctx, p, Query{Step: Made, Load: start})
		if errors.Is(err, ErrRestarted) {
			continue
		}
		return reply.state(), err
	}
}

func (r *Reply) state() State {
	if r == nil {
		return State{}
	}
	return r.Load
}

func phaseError(p Phase) error {
	if p == Overrun {
		return ErrOverrun
	}
	return nil
}

// maxPatience bounds the wait for a node that has worked on the files of a partition for long.
const maxPatience = 10 * time.Minute

// patienceAfter is how long to wait for a node, if another would have to repeat so much work.
func (d *Driver) patienceAfter(work time.Duration) time.Duration {
	return max(d.patience(), min(work/10, maxPatience))
}

// makeAt has a node make the files, and waits for that. It gives up a node that does not begin at once, or has had trouble for a while
// and got no further. Another replica has to start from the beginning, so that while grows to a tenth
// of the time that the node has worked: a restart or a short outage does not discard hours.
func (d *Driver) makeAt(ctx context.Context, node keys.NodeID, q *Query, sum *sums) (Files, error) {
	var trouble error // since the node has got further last
	var since time.Time
	began := time.Now()
	patience := d.patience()
	completed := int64(0)
	for begun, least := false, int64(math.MaxInt64); ; {
		reply, err := d.ask(ctx, node, q)
		switch {
		case err == nil && reply.Making != nil:
			// What is left counts: an attempt that goes on from an earlier one begins to count anew.
			m := reply.Making
			advanced := m.Total > 0 && m.Total-m.Completed < least || m.Total == 0 && m.Completed > completed
			completed = max(completed, m.Completed)
			if advanced {
				patience = d.patienceAfter(time.Since(began))
			}
			if m.Done || !begun || advanced {
				trouble = nil
				begun = true
				if m.Total > 0 {
					least = m.Total - m.Completed
				}
			}
			sum.note(q.Partition.Index, reply.Making, trouble)
			if reply.Making.Done {
				return reply.Making.Result, nil
			}
		default:
			err = fmt.Errorf("node %d: %w", node, cmp.Or(err, ErrUnknown))
			if isFinal(err) {
				return Files{}, err
			}
			if trouble == nil {
				since = time.Now()
			}
			trouble = err
			sum.note(q.Partition.Index, nil, trouble)
			if !begun || time.Since(since) > patience {
				return Files{}, err
			}
		}
		if why := retry.Sleep(ctx, d.pause()); why != nil {
			return Files{}, cmp.Or(trouble, why)
		}
	}
}

// spread waits until the members of a partition have its files; they copy them by themselves. Who does not answer is left behind, and has to copy
// them later, as long as a majority has them. Who answers and cannot copy them is waited for, and named: left behind it would stop at the ingest, and
// vote no more. If only a silent member may have the files, they count as lost after forHolder.
func (d *Driver) spread(ctx context.Context, p keys.PartitionID, forHolder time.Duration, sum *sums) error {
	defer sum.note(p.Index, nil, nil)
	heard := map[keys.NodeID]time.Time{}
	for {
		leader, _, err := d.atLeader(ctx, p, Query{Step: Look})
		if err != nil {
			return err
		}
		if !leader.Load.Made { // a recovery has taken the partition back
			return errFilesLost
		}
		members := leader.Members // they may change while files are copied
		var last error
		lacking := slices.DeleteFunc(slices.Clone(members), func(n keys.NodeID) bool {
			if heard[n].IsZero() {
				heard[n] = time.Now()
			}
			reply, err := d.ask(ctx, n, &Query{Step: Look, Partition: p, Load: State{ID: d.Load}})
			if err != nil {
				last = fmt.Errorf("node %d: %w", n, err)
				return false
			}
			heard[n] = time.Now()
			if reply.Trouble != "" {
				last = fmt.Errorf("node %d cannot copy the files: %s", n, reply.Trouble)
			}
			return reply.Load.Made && reply.Missing == 0
		})
		if len(lacking) == 0 {
			return nil
		}
		gone := leader.Trouble != "" && slices.ContainsFunc(lacking, func(n keys.NodeID) bool { return time.Since(heard[n]) > forHolder })
		if (leader.FilesLost || gone) && leader.Load.Phase == Started && len(lacking) == len(members) {
			return errFilesLost
		}
		silent := !slices.ContainsFunc(lacking, func(n keys.NodeID) bool { return time.Since(heard[n]) < d.patience() })
		if silent && 2*len(lacking) < len(members) {
			return nil
		}
		sum.note(p.Index, nil, last)
		if why := retry.Sleep(ctx, d.pause()); why != nil {
			return fmt.Errorf("%w; partition %d waits for nodes %v to copy its files: %w", why, p.Index, lacking, cmp.Or(last, ErrMissing))
		}
	}
}

// Seal makes sure that nothing can keep the load from its end any more (L2). It may be decided then, and has to be ingested. ErrRestarted: somebody else, who
// drove the load before, has started it once more in some partitions, so that Start and Make have to be repeated; ErrRefused, where it is too late for that.
func (d *Driver) Seal(ctx context.Context) error {
	states, err := d.States(ctx)
	if err != nil {
		return err
	}
	one := State{} // that all are to have the timetag of (L1)
	for i := range states {
		switch s := &states[i]; {
		case s.ID == "": // says so when it is asked
		case one.ID == "":
			one = *s
		case s.Timetag != one.Timetag:
			if slices.ContainsFunc(states, func(s State) bool { return s.ID != "" && s.Phase != Started && s.Phase != Overrun }) {
				return fmt.Errorf("%w: partitions have prepared load %s with different timetags", ErrRefused, d.Load)
			}
			return fmt.Errorf("%w: in some partitions with timetag %s, in others with %s", ErrRestarted, one.Timetag, s.Timetag)
		}
	}
	return d.all(ctx, Query{Step: Seal, Load: State{Timetag: one.Timetag}})
}

// Ingest makes the rows visible in every partition. decided is a Clock from after Seal. The leaders end the load by themselves, once all members
// have it. A partition that cannot take the load in any more keeps none of the others from it; the error says so then: ErrUnsealed where Make and
// Seal help, else ErrLost or ErrOverrun.
func (d *Driver) Ingest(ctx context.Context, decided hlc.Timestamp) error {
	var mu sync.Mutex
	var hopeless []error
	err := d.each(ctx, callsAtOnce, func(ctx context.Context, p keys.PartitionID) error {
		_, _, err := d.atLeader(ctx, p, Query{Step: Ingest, Load: State{Decided: decided}})
		if !isFinal(err) {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		hopeless = append(hopeless, err)
		return nil
	})
	return cmp.Or(err, errors.Join(hopeless...))
}

// Cancel takes back all that was done for a load that was not decided. One by reference is Forgone then.
func (d *Driver) Cancel(ctx context.Context) error { return d.all(ctx, Query{Step: Cancel}) }

// Abandon is Cancel for a load that some partitions have taken in, and others never can.
func (d *Driver) Abandon(ctx context.Context) error {
	return d.each(ctx, callsAtOnce, func(ctx context.Context, p keys.PartitionID) error {
		reply, _, err := d.atLeader(ctx, p, Query{Step: Look})
		if err == nil && reply.Load.Phase.Active() {
			_, _, err = d.atLeader(ctx, p, Query{Step: Cancel})
		}
		return err
	})
}
