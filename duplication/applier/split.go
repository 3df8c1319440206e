package applier

import (
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// An applier outlives splits of its source. Options.Shape has the lowest partition count under which
// the link knows its partition, and it keeps a lane for every holder under that count. The current
// count is whatever the holders have stored. A split record goes to all lanes, and retires those
// whose rows now come from the child. See applier.A7.

// splitAhead is a split record that the applier has seen, and not every holder has stored.
type splitAhead struct {
	from       int32 // the count before it
	generation uint32
}

// countOf returns the source's partition count that a stored position refers to.
func (a *Applier) countOf(s *stream.Stored) int32 {
	if stream.SplitsTo(a.opts.Shape.Sources, s.Partitions) {
		return s.Partitions
	}
	return a.opts.Shape.Sources
}

// holds reports whether a target partition gets rows of the source partition under a count.
func (a *Applier) holds(target, count int32) bool {
	source := stream.KeyClass{Index: a.opts.Source.Partition, Count: count}
	return source.Overlaps(stream.KeyClass{Index: target, Count: a.opts.Shape.Targets})
}

// shapeAt returns the shape under which the stream resumes: that of the holder that has stored the
// fewest split records.
func (a *Applier) shapeAt(held map[int32]stream.Stored) position.Shape {
	var counts []int32
	for _, q := range a.holders {
		stored := held[q]
		if count := a.countOf(&stored); a.holds(q, count) {
			counts = append(counts, count)
		}
	}
	if len(counts) == 0 { // the holders changed while they were asked
		return a.opts.Shape
	}
	return position.Shape{Sources: slices.Min(counts), Targets: a.opts.Shape.Targets}
}

// awaitParent is the trouble of a child whose parent's split record a holder has not stored yet.
func (a *Applier) awaitParent(target int32) trouble {
	parent := keys.ParentOf(a.opts.Source.Partition, a.opts.Shape.Sources)
	why := fmt.Sprintf("the source has split, and partition %d must first apply the earlier writes of source partition %d", target, parent)
	a.mu.Lock()
	defer a.mu.Unlock()
	if t := a.troubleAhead(); t != (trouble{}) { // the parent needs a cut of the child to get there
		why += fmt.Sprintf(". The new partition's stream cannot be read any further (%s): if that lasts, run pegasus link resync", t.why)
	}
	return trouble{Splitting, why}
}

// checkCount reports an accepted record of another partition count than the target has reached.
func (a *Applier) checkCount(r *stream.Record) trouble {
	switch count := a.splitter.Sources(); {
	case r.Partitions == count:
		return trouble{}
	case r.Partitions < count && count > a.opts.Shape.Sources:
		return trouble{Regression, fmt.Sprintf("record %s has a partition count of %d, but the table had split into %d: the source has lost that split", r.Position, r.Partitions, count)}
	default:
		return wrongShape(r, count)
	}
}

func wrongShape(r *stream.Record, count int32) trouble {
	return trouble{WrongShape, fmt.Sprintf("record %s is from a table whose partition count is %d, but the link says %d: apply the link again", r.Position, r.Partitions, count)}
}

// takeSplit queues a split record for every holder, and narrows the splitter to the rows that stay.
func (a *Applier) takeSplit(r *stream.Record) trouble {
	split, err := r.Split()
	if err != nil {
		return trouble{Unreadable, err.Error()}
	}
	a.enqueue(r, nil, 0, a.splitter.CatchUp(r.Position))
	a.splitter.Halve()
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, l := range a.lanes {
		l.retired = !a.holds(l.target, split.Partitions)
	}
	a.noteSplit(r)
	return trouble{}
}

// noteSplit remembers a split record, which reader and scout may both find. The caller holds mu.
func (a *Applier) noteSplit(r *stream.Record) {
	if s := (splitAhead{r.Partitions, r.Generation}); !slices.Contains(a.splits, s) {
		a.splits = append(a.splits, s)
	}
}

// active reports whether the lane's target partition still expects anything of the stream.
func (l *lane) active() bool { return !l.retired || len(l.items) > 0 }

// storedCount is the source's partition count that all holders have reached. The caller holds mu.
func (a *Applier) storedCount() int32 {
	count := int32(0)
	for _, l := range a.lanes {
		if l.active() && (count == 0 || l.count < count) {
			count = l.count
		}
	}
	return max(count, a.opts.Shape.Sources)
}

// splitsAhead returns the splits that a link with Options.Points has found beyond its goal. The next
// goal needs a cut of their children too, so those must be read before any holder knows of them.
func (a *Applier) splitsAhead() []splitAhead {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.opts.Points {
		return nil
	}
	count := a.storedCount()
	return slices.DeleteFunc(slices.Clone(a.splits), func(s splitAhead) bool { return s.from < count })
}

// lookAhead lets a child that waits for its parent scout its stream in a generation.
func (a *Applier) lookAhead(generation uint32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if start := stream.ChildStart(generation); a.round == 0 && a.read.at != start {
		a.read.at = start
		a.cuts = nil
		a.noted = stream.Position{}
		a.status.Unread = true
		a.obstacle = blockage{}
		wake.Signal(a.ahead)
	}
}

// child returns the job of the partition that j's split off at a count.
func (j *Job) child(from int32) Job {
	c := *j
	c.Source.Partition = j.Source.Partition + from
	c.Shape.Sources = 2 * from
	c.partitions = 0
	return c
}

// IsChild reports whether the job's source partition has split off another one since the link was
// applied. See Options.Child.
func (j *Job) IsChild() bool { return j.Shape.Sources > j.Config.SourcePartitions && j.Err == nil }

// childrenAt returns the jobs for the source's children that run at a target partition, which has
// these seed records. job is that of any partition that the link was applied with.
func childrenAt(job Job, target int32, seeds []stream.Seeding) (out []Job) {
	base := job.Shape.Sources
	seeds = slices.DeleteFunc(slices.Clone(seeds), func(s stream.Seeding) bool {
		return s.Source.Cluster != job.Source.Cluster || s.Source.Table != job.Source.Table || !stream.SplitsTo(base, s.Partitions)
	})
	for i := range seeds {
		s := &seeds[i]
		p := s.Source.Partition
		if p < base || job.Shape.Runner(p) != target || undone(s, seeds) {
			continue
		}
		child := job
		child.Source.Partition, child.partitions = p, s.Partitions
		for child.Shape.Sources <= p {
			child.Shape.Sources *= 2
		}
		out = append(out, child)
	}
	return out
}

// undone reports whether a child's record is left from a split that the source has lost.
func undone(child *stream.Seeding, seeds []stream.Seeding) bool {
	return slices.ContainsFunc(seeds, func(s stream.Seeding) bool {
		return s.Partitions < child.Partitions && s.Class().Contains(child.Class())
	})
}

// addChildrenAhead adds the jobs of children that running appliers have found ahead of their goals,
// and returns the generation in which each is to be scouted.
func (m *Manager) addChildrenAhead(wanted map[key]Job) map[key]uint32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	generations := map[key]uint32{}
	for _, r := range m.runs {
		if r.applier == nil || r.unwanted {
			continue
		}
		for _, s := range r.applier.splitsAhead() {
			child := r.job.child(s.from)
			if _, ok := wanted[child.key()]; !ok {
				wanted[child.key()] = child
			}
			generations[child.key()] = s.generation
		}
	}
	return generations
}
