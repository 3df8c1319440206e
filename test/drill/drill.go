package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/history"
)

// copies of the data that exist at once: two sites, two backups, the restored table, and scratch space.
const copies = 6

// drill is the state that the steps share. They run one after the other.
type drill struct {
	options
	out      io.Writer
	oracle   *oracle
	usage    usage
	cleanups []func()

	kafka      *services.Kafka
	files      storage
	east, west *harness.Cluster // east is the one that is lost

	writers    []*writer
	stopWriter map[*harness.Cluster]func()

	keyFiles []string // of east's backups, the newest first

	secrets  secrets        // all that were issued
	grants   []access.Grant // of east, when it was backed up
	refusals []refusal      // the denials that the drill has provoked
	// halfLinked are the periods in which a site accepts its peer's token, but may not have the link yet.
	halfLinked []period

	point    history.Claim // the point in time to restore is point.HasNone
	frozen   string        // the URL of the backups that have it
	restored tally
}

// run carries out the drill in o.dir, and leaves no process behind.
func run(ctx context.Context, o options, out io.Writer) error {
	free, err := freeBytes(o.dir)
	if err != nil {
		return err
	}
	if free/copies < int64(o.size) {
		return fmt.Errorf("%s has %d MiB free, less than %d times %s: lower -size or choose another -dir",
			o.dir, free>>20, copies, o.size)
	}
	d := &drill{
		options: o, out: out, oracle: &oracle{loadedRows: int(o.size / valueBytes)}, usage: newUsage(),
		stopWriter: map[*harness.Cluster]func(){}, secrets: secrets{},
	}
	d.files = storages[o.storage](d)
	defer d.close()
	fmt.Fprintf(out, "%s in %d rows and %d partitions, in %s\n", o.size, d.oracle.loadedRows, o.partitions, o.dir)
	began := time.Now()
	for _, s := range d.steps() {
		stepBegan := time.Now()
		err := s.run(ctx)
		d.usage.sampleDaemons()
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		fmt.Fprintf(out, "%-40s %8.1f s\n", s.name, time.Since(stepBegan).Seconds())
	}
	fmt.Fprintf(out, "%-40s %8.1f s\n", "passed", time.Since(began).Seconds())
	return nil
}

func (d *drill) close() {
	for _, cleanup := range slices.Backward(d.cleanups) {
		cleanup()
	}
	for _, w := range d.writers {
		fmt.Fprintln(d.out, w)
	}
	d.usage.print(d.out)
}

func (d *drill) onClose(cleanup func()) { d.cleanups = append(d.cleanups, cleanup) }

func (d *drill) notef(format string, args ...any) { fmt.Fprintf(d.out, "    "+format+"\n", args...) }

func (d *drill) openTable(ctx context.Context, s *harness.Cluster, principal, name string) (*client.Table, error) {
	c, err := client.Open(ctx, d.clientOptions(s, principal))
	if err != nil {
		return nil, err
	}
	d.onClose(func() { _ = c.Close() })
	return c.Table(ctx, name)
}

// startWriter starts a writer on the next lane, in place of the one that the site has.
func (d *drill) startWriter(ctx context.Context, s *harness.Cluster) error {
	t, err := d.openTable(ctx, s, writerName, table)
	if err != nil {
		return err
	}
	if stop := d.stopWriter[s]; stop != nil {
		stop()
	}
	lane := len(d.writers)
	w := &writer{oracle: d.oracle, table: t, site: s.Name, lane: lane, spareLoaded: lane == 0}
	d.writers = append(d.writers, w)
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { w.run(ctx) })
	d.stopWriter[s] = func() { cancel(); running.Wait() }
	d.onClose(d.stopWriter[s])
	return nil
}

// check compares every row of a table with the oracle.
func (d *drill) check(ctx context.Context, s *harness.Cluster, name string, claim history.Claim) (tally, error) {
	t, err := d.openTable(ctx, s, checkerName, name)
	if err != nil {
		return tally{}, err
	}
	found, err := d.oracle.check(t.ScanAll(ctx, client.ScanOptions{Parallel: 2}), claim)
	if err != nil {
		return found, fmt.Errorf("table %s at %s: %w", name, s.Name, err)
	}
	d.notef("table %s at %s: all %d rows are right", name, s.Name, found.rows)
	return found, nil
}
