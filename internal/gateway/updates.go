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
	change func(*row) error
	err    error
	// wake gets the batch that this update is to run, or nil when another has set err.
	wake chan []*update
}

// errAlone makes an update try by itself. Its batch has failed without an effect, perhaps only for
// the deadline or the large value of another.
var errAlone = errors.New("the batch has failed")

// do is client.Table.Update for the changes of commands.
func (u *updates) do(ctx context.Context, table *client.Table, key []byte, change func(*row) error) error {
	k, me := updatedKey{table, string(key)}, &update{ctx: ctx, change: change, wake: make(chan []*update, 1)}
	if batch := u.await(k, me); batch != nil {
		k.run(batch)
		u.handOver(k)
		for _, other := range batch[1:] {
			other.wake <- nil
		}
	}
	if me.err == errAlone {
		k.run([]*update{me})
	}
	return me.err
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
	key := []byte(k.key)
	err := k.table.Update(first.ctx, key, nil, func(current *client.Current) (bool, error) {
		r := *newRow(key, *current)
		for _, u := range batch {
			before := r
			if u.err = u.change(&r); u.err != nil {
				r = before
			}
			if err := first.ctx.Err(); err != nil {
				return false, err
			}
		}
		*current = r.Current
		return r.changed, nil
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
