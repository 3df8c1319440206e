package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/pegasuskv/pegasus/core/client"
)

// maxBatch changes of a key are stored together.
const maxBatch = 128

// updates applies the changes that wait for one key in a batch, with one read and one write. Otherwise
// a key could be changed only once for each sync of the log. The zero value is ready.
type updates struct {
	mu      sync.Mutex // guards waiting
	waiting map[updatedKey][]*update
}

// updatedKey is in updates.waiting while a batch runs. Each token has its own tables, so a batch never
// mixes roles (R5).
type updatedKey struct {
	table *client.Table
	key   string
}

type update struct {
	ctx    context.Context
	needs  need // change returns what else it needs
	change func(*row) error
	err    error
	// wake gets the batch that this update is to run, or nil when another has set err.
	wake chan []*update
}

// errAlone makes an update try by itself. Its batch has failed without an effect, perhaps only for
// the deadline or the large value of another.
var errAlone = errors.New("the batch has failed")

// do is client.Table.Update for the changes of commands.
func (u *updates) do(ctx context.Context, table *client.Table, key []byte, needs need, change func(*row) error) error {
	k, me := updatedKey{table, string(key)}, &update{ctx: ctx, needs: needs, change: change, wake: make(chan []*update, 1)}
	if batch := u.await(k, me); batch != nil {
		k.run(batch)
		u.handOver(k)
		for _, other := range batch[1:] {
			other.wake <- nil
		}
	}
	if me.err == errAlone {
		return k.alone(me)
	}
	return me.err
}

// alone runs an update without waiting for others.
func (k updatedKey) alone(u *update) error {
	k.run([]*update{u})
	return u.err
}

// await returns the batch that begins with me, or nil once me.err is set.
func (u *updates) await(k updatedKey, me *update) []*update {
	u.mu.Lock()
	others, busy := u.waiting[k]
	if !busy {
		defer u.mu.Unlock()
		if u.waiting == nil {
			u.waiting = map[updatedKey][]*update{}
		}
		u.waiting[k] = nil
		return []*update{me}
	}
	u.waiting[k] = append(others, me)
	u.mu.Unlock()
	select {
	case batch := <-me.wake:
		return batch
	case <-me.ctx.Done():
	}
	u.mu.Lock()
	at := slices.Index(u.waiting[k], me)
	if at >= 0 {
		u.waiting[k] = slices.Delete(u.waiting[k], at, at+1)
		me.err = fmt.Errorf("wait for other commands on the key: %w", me.ctx.Err())
		me.wake <- nil
	}
	u.mu.Unlock()
	return <-me.wake // a batch ends with the first of its deadlines
}

func (u *updates) handOver(k updatedKey) {
	u.mu.Lock()
	defer u.mu.Unlock()
	all := u.waiting[k]
	if len(all) == 0 {
		delete(u.waiting, k)
		return
	}
	n := min(len(all), maxBatch)
	u.waiting[k] = all[n:]
	all[0].wake <- all[:n:n]
}

// run sets the errors of a batch.
func (k updatedKey) run(batch []*update) {
	first := slices.MinFunc(batch, func(a, b *update) int {
		x, _ := a.ctx.Deadline()
		y, _ := b.ctx.Deadline()
		return x.Compare(y)
	})
	needs := need{blind: true}
	for _, u := range batch {
		needs = needs.and(u.needs)
	}
	err := k.widen(first.ctx, needs, func(r *row) error {
		for _, u := range batch {
			before := *r
			if u.err = u.change(r); errors.As(u.err, new(need)) {
				return u.err
			} else if u.err != nil {
				r.revert(before)
			}
			if err := first.ctx.Err(); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		return
	}
	if len(batch) > 1 && !errors.Is(err, client.ErrOutcomeUnknown) {
		err = errAlone
	}
	for _, u := range batch {
		u.err = err
	}
}

// A script does not say which fields it reads, and starts again for each that is missing. After
// guessAfter starts, each reads four times as many of the first fields, up to all that it may.
const (
	guessAfter = 8
	maxStarts  = 16
)

var errManyFields = errorf("the script reads too many single fields of a hash with over %d fields or %d MiB: "+
	"pass their names as arguments, or read them with one HMGET", client.MaxSelectedRows, client.MaxSelectedBytes>>20)

// widen stores a change, and reads more of the key's hash as long as the change needs it.
func (k updatedKey) widen(ctx context.Context, needs need, change func(*row) error) error {
	for starts := 1; starts <= maxStarts; starts++ {
		err := k.store(ctx, needs, change)
		more, ok := errors.AsType[need](err)
		if !ok {
			return err
		}
		needs = needs.and(more)
		if starts >= guessAfter {
			needs = needs.and(need{first: min(256<<(2*(starts-guessAfter)), client.MaxSelectedRows), values: true})
		}
	}
	return errManyFields
}

func (k updatedKey) store(ctx context.Context, needs need, change func(*row) error) error {
	key := []byte(k.key)
	if needs.isEmpty() {
		return k.table.Update(ctx, key, nil, func(current *client.Current) (bool, error) {
			r := newRow(key, *current)
			err := change(r)
			*current = r.Current
			return r.changed, err
		})
	}
	return k.table.UpdateRows(ctx, key, needs.selection(), func(found client.Selected) ([]client.Change, error) {
		r := rowWithHash(key, needs, found)
		if err := change(r); err != nil {
			return nil, err
		}
		return r.changes()
	})
}
