package stream

import (
	"context"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/mutation"
)

// After a resync, a change feed publishes a delete for each key that its topic has and its table
// lacks (F9).

// KeyPage is some of the keys that a change feed has published rows for.
type KeyPage struct {
	Keys      [][]byte // encoded and ascending; they may belong to other partitions
	Next      []byte   // sorts after the cursor that the page was read at; nil after the last page
	ReadBytes int
}

// KeyLog is what a Log needs for a Backfill.Prune. A replica.Group is one.
type KeyLog interface {
	// Absent returns a delete for each of some ascending keys that belongs to the partition and has
	// no live row, in one applied state.
	Absent(keys [][]byte) (Rows, error)
}

// keyRead is a call of FeedOptions.PublishedKeys. It runs in the background, so that the log keeps
// flowing. page and err are valid once done is closed.
type keyRead struct {
	cancel context.CancelFunc
	done   chan struct{}
	page   KeyPage
	err    error
}

// readPrune is readBackfill for a Backfill.Prune: it starts to read a page, or holds its deletes.
func (p *Publisher) readPrune(now time.Time, from []byte) {
	b := &p.backfill
	read := b.keys
	if read == nil {
		b.keys = p.startKeyRead(from)
		return
	}
	b.keys = nil
	var rows Rows
	err := read.err
	if err == nil { // again, because a row may have been written since, and F1 needs the present index
		rows, err = p.opts.Log.(KeyLog).Absent(read.page.Keys)
	}
	if err != nil {
		b.failed, b.notBefore = fmt.Errorf("compare the topic's keys with the table: %w", err), now.Add(logRetry)
		return
	}
	rows.Next = read.page.Next
	b.held = &rows
	b.failed = nil
	b.notBefore = reserve(p.opts.Feed.ReadLimit, now, read.page.ReadBytes)
}

func (p *Publisher) startKeyRead(from []byte) *keyRead {
	ctx, cancel := context.WithCancel(context.Background())
	read := &keyRead{cancel: cancel, done: make(chan struct{})}
	p.readers.Go(func() {
		defer p.Wake()
		defer close(read.done)
		defer cancel()
		read.page, read.err = p.opts.Feed.PublishedKeys(ctx, from, p.opts.ChunkBytes)
		if read.err != nil {
			return
		}
		// Most keys have a row, and need no more attention: its removal would be in the log.
		var gone Rows
		gone, read.err = p.opts.Log.(KeyLog).Absent(read.page.Keys)
		read.page.Keys = keysOf(gone.Mutations)
	})
	return read
}

func keysOf(muts []mutation.Mutation) (keys [][]byte) {
	for _, m := range muts {
		keys = append(keys, m.Key)
	}
	return keys
}

// pruneWaits reports whether a Backfill.Prune has nothing to do until the publisher is woken. It
// reads only a topic that the sink has created and checked.
func (p *Publisher) pruneWaits() bool {
	if p.backfill.keys == nil {
		return p.unchecked
	}
	select {
	case <-p.backfill.keys.done:
		return false
	default:
		return true
	}
}

// endPrune abandons the page that is being read.
func (p *Publisher) endPrune() {
	if read := p.backfill.keys; read != nil {
		read.cancel()
	}
	p.backfill.keys, p.backfill.failed = nil, nil
}
