package restore

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/pace"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// Question asks the leader of a partition for the digest of its rows from a key on.
type Question struct {
	Partition keys.PartitionID `json:"partition"`
	From      []byte           `json:"from,omitempty"`
	AtSeconds uint32           `json:"at_seconds"`        // since keys.EpochUnixSeconds
	Content   bool             `json:"content,omitempty"` // leave the timetags out
}

// Answer covers the rows up to Next, nil if there are no more.
type Answer struct {
	Sum   string `json:"sum"` // as digest.Sum.String writes it
	Rows  uint64 `json:"rows"`
	Bytes uint64 `json:"bytes"`
	Next  []byte `json:"next,omitempty"`
}

const (
	// answerFor is how long a node reads for one answer.
	answerFor = 2 * time.Second
	// lookEvery is after how many rows it looks at the clock.
	lookEvery = 1024
)

// Rows is what can be read of a partition: an engine, or a snapshot of it.
type Rows interface {
	NewIter(opts engine.IterOptions) (*engine.Iter, error)
}

// Reply answers a question out of the rows of a partition.
func Reply(ctx context.Context, r Rows, q *Question) (*Answer, error) {
	return PacedReply(ctx, r, q, nil)
}

// PacedReply is Reply within a share of the CPU, nil for no bound.
func PacedReply(ctx context.Context, r Rows, q *Question, share *pace.Share) (*Answer, error) {
	it, err := r.NewIter(engine.IterOptions{Lower: q.From})
	if err != nil {
		return nil, err
	}
	defer it.Close()
	h := digest.NewHasher(digest.Options{AtSeconds: q.AtSeconds, Content: q.Content})
	began := time.Now()
	a := new(Answer)
	n, pass := 0, newPacer(share)
	for ok := it.First(); ok; ok = it.Next() {
		n++
		if n%lookEvery == 0 && (ctx.Err() != nil || time.Since(began) > answerFor) {
			a.Next = append([]byte(nil), it.Key()...)
			break
		}
		v, err := it.Value()
		if err != nil {
			return nil, err
		}
		if err := h.Add(it.Key(), v); err != nil {
			return nil, err
		}
		if err := pass.Did(ctx, rowBytes+len(it.Key())+len(v.Data)); err != nil {
			return nil, err
		}
	}
	if err := it.Error(); err != nil {
		return nil, err
	}
	d := h.Digest()
	a.Sum = d.Sum.String()
	a.Rows = d.Rows
	a.Bytes = d.Bytes
	return a, nil
}

// digestsAtOnce is how many partitions are read at a time.
const digestsAtOnce = 16

// tableDigest adds up the digests of all partitions of the new table, asking leaders until each has answered. progress is told of rows.
func (r *run) tableDigest(ctx context.Context, partitions int32, of digest.Options, progress func(rows uint64)) (digest.Digest, error) {
	var mu sync.Mutex // guards sum
	var sum digest.Digest
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(digestsAtOnce)
	for i := range partitions {
		g.Go(func() error {
			q := &Question{Partition: keys.PartitionID{Table: r.saved.Table, Index: i}, AtSeconds: of.AtSeconds, Content: of.Content}
			for more := true; more; more = q.From != nil {
				part, next, err := r.askDigest(ctx, q)
				if err != nil {
					return err
				}
				q.From = next
				mu.Lock()
				sum = sum.Merge(part)
				progress(sum.Rows)
				mu.Unlock()
			}
			return nil
		})
	}
	err := g.Wait()
	return sum, err
}

// askDigest asks until there is an answer, or ctx ends.
func (r *run) askDigest(ctx context.Context, q *Question) (digest.Digest, []byte, error) {
	for failed := false; ; failed = true {
		a, err := r.w.Cluster.Digest(ctx, q)
		if err == nil {
			if failed {
				r.h.Retrying(nil)
			}
			sum, err := digest.ParseSum(a.Sum)
			return digest.Digest{Sum: sum, Rows: a.Rows, Bytes: a.Bytes}, a.Next, err
		}
		r.h.Retrying(fmt.Errorf("digest of partition %s: %w", q.Partition, err))
		if retry.Sleep(ctx, time.Second) != nil {
			return digest.Digest{}, nil, fmt.Errorf("%w; digest of partition %s: %w", context.Cause(ctx), q.Partition, err)
		}
	}
}

// madeDigest adds up what makers have said of the rows that they wrote, without Bytes. Partitions store it with the files that it is of, so it does not
// matter who has made those, or who has asked for them.
func (r *run) madeDigest(ctx context.Context) (made digest.Digest, err error) {
	states, err := (&load.Driver{Nodes: r.w.Nodes, Load: r.h.ID(), Table: r.saved.Table}).States(ctx)
	if err != nil {
		return made, err
	}
	for i := range states {
		sum, err := sumOf(states[i].Sum)
		if err != nil {
			return made, fmt.Errorf("partition %d: %w", i, err)
		}
		made = made.Merge(digest.Digest{Sum: sum, Rows: states[i].Rows})
	}
	return made, nil
}

// sumOf reads a load.Files.Sum, which is empty before the first row.
func sumOf(text string) (digest.Sum, error) {
	if text == "" {
		return digest.Sum{}, nil
	}
	return digest.ParseSum(text)
}
