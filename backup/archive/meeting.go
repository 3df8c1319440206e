package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/store"
)

// A mirror gets each table's log in order, so that a mirror that is cut off has no gap before its end. A shared
// file is therefore copied only once all of its tables have come to it. If one of them is late, as during a bulk
// load, each table copies its own part into a segment.

// meetWithin is how long tables wait for the others of a shared file.
const meetWithin = 5 * time.Second

// meeting decides how one shared file is copied.
type meeting struct {
	mu      sync.Mutex // guards missing and decided
	missing map[int32]bool
	decided bool

	ended chan struct{}
	whole bool // the mirror has the file; set before ended is closed
}

// meet returns the meetings for the shared files among some segments. It keeps those that it knows.
func meet(segments []named, known map[string]*meeting) map[string]*meeting {
	all := map[string]*meeting{}
	for _, n := range segments {
		switch {
		case !n.shared:
		case known[n.name] != nil:
			all[n.name] = known[n.name]
		case all[n.name] == nil:
			all[n.name] = &meeting{missing: map[int32]bool{n.table: true}, ended: make(chan struct{})}
		default:
			all[n.name].missing[n.table] = true
		}
	}
	return all
}

// decide makes the decision with copyWhole, unless another table has made it.
func (m *meeting) decide(copyWhole func() bool) {
	m.mu.Lock()
	first := !m.decided
	m.decided = true
	m.mu.Unlock()
	if first {
		m.whole = copyWhole()
		close(m.ended)
	}
}

// arrive reports whether all tables have come to the file.
func (m *meeting) arrive(table int32) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.missing, table)
	return len(m.missing) == 0
}

func (m *meeting) hasEnded() bool {
	select {
	case <-m.ended:
		return true
	default:
		return false
	}
}

// copyShared copies the first of some shared files, or the table's parts of the first few. It returns an error or
// nil for each file that it has dealt with.
func (t *followed) copyShared(ctx context.Context, files []named) []error {
	first := t.meetings[files[0].name]
	if first.arrive(t.table.id) || t.suspects[files[0].name] { // a repair leaves no gap
		first.decide(func() bool { return t.copySegment(ctx, files[0]) == nil && t.present.Check(ctx, t.f.mirror.To) == nil })
	}
	select {
	case <-first.ended:
	case <-ctx.Done():
		return []error{context.Cause(ctx)}
	case <-time.After(t.f.meetWithin):
		for _, file := range files {
			t.meetings[file.name].decide(func() bool { return false })
		}
		<-first.ended
	}
	if first.whole {
		return []error{nil}
	}
	n, bytes := 1, files[0].ownBytes()
	for ; n < len(files) && bytes < runBytes; n++ {
		if m := t.meetings[files[n].name]; !m.hasEnded() || m.whole {
			break
		}
		bytes += files[n].ownBytes()
	}
	return t.copyParts(ctx, files[:n], bytes)
}

// copyParts stores the table's parts of some shared files as one segment, up to the first that cannot be read.
func (t *followed) copyParts(ctx context.Context, files []named, bytes int64) []error {
	held := min(3*bytes, copiedBytes)
	if err := t.f.room.Acquire(ctx, held); err != nil {
		return []error{err}
	}
	defer t.f.room.Release(held)
	var parts []wholeSegment
	var unread []error
	for _, file := range files {
		part, err := readIntact(ctx, t.f.mirror.From, file)
		if err != nil {
			unread = []error{originError{err}}
			break
		}
		parts = append(parts, part)
	}
	err := t.storeParts(ctx, files[0].node, parts)
	return append(slices.Repeat([]error{err}, len(parts)), unread...)
}

func (t *followed) storeParts(ctx context.Context, node uint32, parts []wholeSegment) error {
	to := t.f.mirror.To
	data, segment, err := joinSegments(to, t.table.id, node, parts)
	if err != nil || data == nil {
		return err
	}
	if err := layout.Create(t.table.locking(ctx), to.Files(), segment.name, data.content()); err != nil {
		return err
	}
	if _, err = readWhole(ctx, to, segment); isDamage(err) {
		return errors.Join(fmt.Errorf("%s/%s does not read back as it was written", to, segment.name), to.Files().Remove(ctx, segment.name))
	} else if err != nil {
		return err
	}
	return t.present.Check(ctx, to)
}

// separate replaces the mirror's shared files that the origin no longer has.
func (f *Follower) separate(ctx context.Context, origin []named) error {
	there := map[string]bool{}
	for _, file := range origin {
		there[file.name] = true
	}
	p := separator{
		store: f.mirror.To, grace: mergeGrace, lock: func(store.LockPeriod) store.LockPeriod { return f.mirror.Lock },
		wanted: func(n named) bool { return !there[n.name] },
	}
	return f.inTurn(ctx, func() error {
		_, err := p.run(ctx, time.Now())
		return err
	})
}
