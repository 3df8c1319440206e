package feedverify

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/duplication/verify"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/services/linker/changefeed"
)

// Options of a comparison. All but Progress are required.
type Options struct {
	Feed  admin.Feed
	Topic changefeed.Topic
	// TopicPartitions may be more than the feed writes to.
	TopicPartitions int
	Cluster         uint8 // the id of the feed's
	ClusterUUID     string
	Table           verify.Side
	// Status returns the feed's present status, with its reports.
	Status func(ctx context.Context) (admin.Feed, error)

	Parallel int           // partitions of the topic that are compared at a time
	Patience time.Duration // for the feed to catch up, and for the brokers to answer
	MaxNamed int           // differences to list, and likewise undecided keys
	// Progress is told of rows that were read from the table, from several goroutines.
	Progress func(rows int)
}

// Report is the outcome of a comparison. Suspects are the keys that differed at first.
type Report struct {
	verify.Report
	// Foreign counts the records with a key that the feed would not have written.
	Foreign int
	// Lasting counts the differences that a resync may leave.
	Lasting int
	// Unattributed counts those that only a resync with admin.FeedResync.SolePublisher repairs.
	Unattributed int
}

// pollEvery is the pause between two requests for the feed's status.
const pollEvery = 200 * time.Millisecond

type comparison struct {
	Options
	config      *links.FeedConfig
	codec       *changefeed.Codec
	identity    changefeed.Identity
	rows, bytes atomic.Uint64
	late        atomic.Bool // the feed has outlasted Patience once, and is not waited for again

	mu     sync.Mutex // guards report
	report Report
}

// Run compares. An error means that it could not find out.
func Run(ctx context.Context, opts Options) (_ *Report, err error) {
	began, c := time.Now(), &comparison{Options: opts}
	if c.config, err = links.ParseFeedConfig(opts.Feed.Stream.Config); err != nil {
		return nil, err
	}
	if c.codec, err = changefeed.NewCodec(c.config); err != nil {
		return nil, err
	}
	c.identity = changefeed.Identity{
		Cluster: opts.Cluster, ClusterUUID: opts.ClusterUUID, Table: opts.Table.Table,
		Unnamed: opts.Feed.UnnamedGeneration,
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(max(opts.Parallel, 1))
	for i := 0; i < max(int(c.config.Partitions), opts.TopicPartitions) && ctx.Err() == nil; i++ {
		g.Go(func() error { return c.comparePartition(ctx, i) })
	}
	canceled := ctx.Err()
	if err := g.Wait(); errors.As(err, new(*export.SplitError)) {
		return nil, fmt.Errorf("table %s is being split: run this again once the split is done", c.config.Table)
	} else if err != nil || canceled != nil {
		return nil, fmt.Errorf("compare topic %s with table %s: %w", c.config.Topic, c.config.Table, cmp.Or(err, canceled))
	}
	r := &c.report
	r.Rows = c.rows.Load()
	r.Bytes = c.bytes.Load()
	r.Elapsed = time.Since(began)
	for _, list := range [][]verify.Difference{r.Differences, r.Open} {
		slices.SortFunc(list, func(a, b verify.Difference) int { return bytes.Compare(a.Key, b.Key) })
	}
	return r, nil
}

// progressRows are reported together.
const progressRows = 1024

func (c *comparison) count(row *export.Row, now uint32) {
	if !row.Live(now) {
		return
	}
	c.bytes.Add(uint64(len(row.Key) + len(row.Data)))
	if c.rows.Add(1)%progressRows == 0 && c.Progress != nil {
		c.Progress(progressRows)
	}
}

// awaitFeed waits until table partitions have published their states at some times. open says why
// they have not, or is "".
func (c *comparison) awaitFeed(ctx context.Context, states map[int]hlc.Timestamp) (open string, _ error) {
	for began := time.Now(); ; {
		if f, err := c.Status(ctx); err != nil {
			open = "the feed's status is unknown: " + err.Error()
		} else {
			open = pending(&f.Out, states)
			if f.Out.Partitions > int(c.Table.Partitions) {
				return "the table was split meanwhile", nil // and a child may have the changes to publish
			} else if f.Out.Generation != c.Feed.Out.Generation {
				return "the feed was resynced meanwhile", nil
			}
		}
		if open == "" {
			return "", nil
		}
		if c.late.Load() || time.Since(began) >= c.Patience {
			c.late.Store(true)
			return open, nil
		}
		if err := retry.Sleep(ctx, pollEvery); err != nil {
			return "", err
		}
	}
}

// pending says what a feed has yet to publish of some states of its partitions, or returns "". A
// partition that has stopped will publish nothing more.
func pending(feed *admin.LinkSide, states map[int]hlc.Timestamp) string {
	for partition, at := range states {
		i := slices.IndexFunc(feed.Reports, func(r admin.LinkReport) bool { return int(r.Partition) == partition })
		switch {
		case i < 0:
			return "the feed is " + admin.LinkUnreported
		case feed.Reports[i].State == stream.StateStopped:
		case feed.Reports[i].State != stream.StateRunning:
			return "the feed is " + feed.Reports[i].State
		case feed.Reports[i].ReachedMicros < uint64(at):
			return "the feed lags"
		}
	}
	return ""
}

// tell adds the remaining suspects to the report. They are undecided if open gives a reason.
func (p *partition) tell(open string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := &p.report
	r.Suspects, r.Foreign = r.Suspects+p.suspect, r.Foreign+p.foreign
	if p.asOf != 0 && (r.AsOf == 0 || p.asOf < r.AsOf) {
		r.AsOf = p.asOf
	}
	return p.suspects.each(func(key []byte, v *mutation.Value) error {
		f := finding(v.Data[0])
		count := &r.Different
		list := &r.Differences
		why := f.String()
		if doubt := cmp.Or(open, p.excuse(f)); doubt != "" {
			count = &r.Undecided
			list = &r.Open
			why = why + ", but " + doubt
		} else if f >= misplaced {
			r.Lasting++
		} else if f == unattributed {
			r.Unattributed++
		}
		*count++
		if len(*list) < p.MaxNamed {
			*list = append(*list, verify.Difference{Key: bytes.Clone(key), Why: why})
		}
		return nil
	})
}

// excuse says why the topic alone cannot tell whether consumers have a row, or returns "".
func (p *partition) excuse(f finding) string {
	switch {
	case f != unpublished:
	case !p.Feed.Snapshot:
		return "the feed began without a snapshot"
	case p.expired:
		return "retention has removed records"
	}
	return ""
}
