package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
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

	mu     sync.Mutex // guards tables, and their first fields
	tables map[int32]*followed
}

// NewFollower returns one that has copied nothing. loads is mirror with the rate limit for bulk loads.
func NewFollower(mirror, loads store.Mirror) *Follower {
	return &Follower{
		mirror: mirror, loads: loads, room: semaphore.NewWeighted(copiedBytes), turns: semaphore.NewWeighted(tablesAtOnce),
		notes: map[string]bool{}, tables: map[int32]*followed{},
	}
}

// Recheck has the next passes compare all of both folders, and so repair the mirror.
func (f *Follower) Recheck() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.notes)
	for _, t := range f.tables {
		t.recheck = true
	}
}

// Pass starts copying what is new at the origin, for the tables that are not still busy. They work
// until they are done or ctx ends.
func (f *Follower) Pass(ctx context.Context, h *Horizon) error {
	listed := map[int32][]named{}
	for info, err := range f.mirror.From.List(ctx, Folder) {
		if err != nil {
			return err
		}
		segment, err := parseName(info.Name, info.Bytes)
		if err != nil {
			continue
		}
		if id, err := strconv.ParseInt(strings.Split(info.Name, "/")[1], 10, 32); err == nil && segment.to >= h.of(int32(id)) {
			listed[int32(id)] = append(listed[int32(id)], segment)
		}
	}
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
			t.busy, t.recheck, t.since = true, false, h.of(id)
			f.running.Go(func() { f.ended(t, t.follow(ctx, segments, recheck)) })
		}
	}
	return nil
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
