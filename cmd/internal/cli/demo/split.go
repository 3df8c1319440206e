package demo

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/client"
)

// split doubles the linked table's partitions in both clusters while a client writes to each.
func (d *demo) split(ctx context.Context) (string, error) {
	clusters := []*demoCluster{d.demoCluster, d.second}
	writing, stop := context.WithCancel(ctx)
	defer stop()
	var g errgroup.Group
	var writes [2]int
	var slowest [2]time.Duration
	for i, c := range clusters {
		g.Go(func() (err error) {
			writes[i], slowest[i], err = writeUntil(ctx, writing.Done(), c.table, c.name)
			return err
		})
	}
	var splits errgroup.Group
	for _, c := range clusters {
		splits.Go(func() error { return c.split(ctx) })
	}
	err := splits.Wait()
	stop()
	if err := errors.Join(err, g.Wait()); err != nil {
		return "", err
	}
	rows, err := d.untilEqual(ctx)
	return fmt.Sprintf("%d writes meanwhile, none failed, the slowest took %s; %d rows on both sides",
		writes[0]+writes[1], max(slowest[0], slowest[1]).Round(time.Millisecond), rows), err
}

func (c *demoCluster) split(ctx context.Context) error {
	split := []string{"table", "split", "demo", "--partitions", strconv.Itoa(2 * c.partitions)}
	if err := c.awaitAllowed(ctx, split); err != nil { // until every replica is up to date
		return err
	}
	c.partitions *= 2
	return c.job(ctx, split...)
}

// writeUntil writes rows of all partitions one by one until stop is closed. Any failure ends it.
func writeUntil(ctx context.Context, stop <-chan struct{}, table *client.Table, prefix string) (writes int, slowest time.Duration, _ error) {
	for {
		began := time.Now()
		if err := table.Set(ctx, fmt.Appendf(nil, "%s-split-%03d", prefix, writes%1000), []byte("name"), fmt.Append(nil, writes)); err != nil {
			return writes, slowest, fmt.Errorf("write during the split: %w", err)
		}
		writes, slowest = writes+1, max(slowest, time.Since(began))
		select {
		case <-stop:
			return writes, slowest, nil
		default:
		}
	}
}
