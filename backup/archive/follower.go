package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/pegasuskv/pegasus/backup/store"
)

const (
	// copiedBytes bounds the segments that a Follower holds in memory, and tablesAtOnce the tables that
	// compare or merge theirs.
	copiedBytes  = 128 << 20
	tablesAtOnce = 2
)

// Follower copies the log archives of a folder to its mirror (A10). Tables proceed independently, so
// that one with a large bulk load does not delay the others. Pass and Recheck are called by one
// goroutine.
type Follower struct {
	mirror  store.Mirror
	loads   store.Mirror
	room    *semaphore.Weighted
	turns   *semaphore.Weighted
	running sync.WaitGroup
	notes   map[string]bool // see store.Mirror.Notes

	catalog    Catalog     // of the mirror
	dirs       directories // of the origin
	meetings   map[string]*meeting
	meetWithin time.Duration
	misses     map[string]int // failed reads of directories

	mu          sync.Mutex // guards what follows, and the first fields of each table
	tables      map[int32]*followed
	unread      error // why a shared file was not copied
	separating  bool
	separatedAt time.Time
	separateErr error
}

// NewFollower returns one that has copied nothing. loads is mirror with the rate limit for bulk loads.
func NewFollower(mirror, loads store.Mirror) *Follower {
	return &Follower{
		mirror: mirror, loads: loads, room: semaphore.NewWeighted(copiedBytes), turns: semaphore.NewWeighted(tablesAtOnce),
		notes: map[string]bool{}, tables: map[int32]*followed{}, meetWithin: meetWithin, separatedAt: time.Now(),
	}
}

// Recheck has the next passes compare all of both folders, and so repair the mirror.
func (f *Follower) Recheck() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.notes)
	f.meetings = maps.Clone(f.meetings) // busy tables read the old ones
	maps.DeleteFunc(f.meetings, func(_ string, m *meeting) bool { return m.hasEnded() })
	for _, t := range f.tables {
		t.recheck = true
	}
}

// Pass starts copying what is new at the origin, for the tables that are not still busy. They work
// until they are done or ctx ends.
func (f *Follower) Pass(ctx context.Context, h *Horizon) error {
	files, err := listFolder(ctx, f.mirror.From, Folder)
	if err != nil {
		return err
	}
	all, complete := f.expand(ctx, files)
	if !complete {
		return nil
	}
	all = slices.DeleteFunc(all, func(n named) bool { return n.to < h.of(n.table) })
	listed := map[int32][]named{}
	for _, segment := range all {
		listed[segment.table] = append(listed[segment.table], segment)
	}
	f.meetings = meet(all, f.meetings)
	// After the listing, so that no cut arrives without a table list that the origin had.
	if err := f.mirror.Notes(ctx, h.oldest(), f.notes); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.tables, func(id int32, t *followed) bool { return !t.busy && listed[id] == nil })
	for id, segments := range listed {
		t := f.tables[id]
		if t == nil {
			t = newFollowed(f, id)
			f.tables[id] = t
		}
		if !t.busy {
			recheck := t.recheck
			t.busy = true
			t.recheck = false
			t.since = h.of(id)
			t.meetings = f.meetings
			f.running.Go(func() { f.ended(t, t.follow(ctx, segments, recheck)) })
		}
	}
	if !f.separating && time.Since(f.separatedAt) >= mergeEvery {
		f.separating = true
		f.running.Go(func() {
			err := f.separate(ctx, files)
			f.mu.Lock()
			defer f.mu.Unlock()
			f.separating = false
			f.separatedAt = time.Now()
			f.separateErr = err
		})
	}
	return nil
}

// expand replaces the origin's shared files by their tables. The result is not complete if the log must wait for
// a file that could not be read.
func (f *Follower) expand(ctx context.Context, files []named) (all []named, complete bool) {
	shared := only(files, named.hasTables)
	f.dirs.retain(shared)
	all, complete = only(files, func(n named) bool { return !n.shared }), true
	var unread error
	misses := map[string]int{}
	for _, read := range f.dirs.of(ctx, f.mirror.From, shared) {
		if read.err == nil {
			all = append(all, read.members()...)
			continue
		}
		misses[read.file.name] = f.misses[read.file.name] + 1
		complete = complete && (isDamage(read.err) || misses[read.file.name] >= maxUnreadable)
		unread = fmt.Errorf("a shared file is left out: %w", read.err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.misses, f.unread = misses, unread
	return all, complete
}

func (f *Follower) ended(t *followed, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t.busy, t.err = false, cmp.Or(err, t.skipped)
}

// Wait returns once no table is busy.
func (f *Follower) Wait() { f.running.Wait() }

// Err says what has kept some table's log from being copied, or is nil.
func (f *Follower) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(f.tables)) {
		if err := f.tables[id].err; err != nil && !errors.Is(err, context.Canceled) {
			return fmt.Errorf("copy the log of table id %d: %w", id, err)
		}
	}
	if err := cmp.Or(f.unread, f.separateErr); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("copy the log: %w", err)
	}
	return nil
}

// inTurn runs work that takes much memory.
func (f *Follower) inTurn(ctx context.Context, work func() error) error {
	if err := f.turns.Acquire(ctx, 1); err != nil {
		return err
	}
	defer f.turns.Release(1)
	return work()
}

// recent reports whether no merge can have replaced a segment yet.
func (n named) recent(now time.Time) bool {
	return now.Sub(n.to.Time().Truncate(time.Hour)) <= time.Hour
}
