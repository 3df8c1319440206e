package twosites

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// Probes write directly at both sites, to find out whether both ever accept writes.
type Probes struct {
	stop    context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex // guards what follows
	acks   map[string][]Ack
	counts map[string]int64 // by table and share
}

// Ack is a write that a site has acknowledged.
type Ack struct {
	Site         int
	Began, Ended time.Time
	// Count is at most the value that the write has given to the row Share of ProbeKey.
	Share string
	Count int64
}

// ProbeKey is the hash key that probes write.
const ProbeKey = "probe"

const probeEvery = 20 * time.Millisecond

// Probe starts writing to the first and the last table at each site. The caller calls Stop.
func (s *Sites) Probe(ctx context.Context) *Probes {
	p := &Probes{acks: map[string][]Ack{}, counts: map[string]int64{}}
	ctx, p.stop = context.WithCancel(ctx)
	for table := range map[string]bool{Table(0): true, Table(s.Tables - 1): true} {
		for site := range s.all() {
			p.running.Go(func() { p.write(ctx, s.As(Application, site).SDK(), table) })
		}
	}
	return p
}

// write keeps its client, and so its route, for as long as the site accepts its writes. A client that
// is redirected writes at the other site, which is no fault.
func (p *Probes) write(ctx context.Context, opts client.Options, name string) {
	opts.Timeout = time.Second
	var c *client.Client
	defer func() {
		if c != nil {
			_ = c.Close()
		}
	}()
	for retry.Sleep(ctx, probeEvery) == nil {
		if c == nil {
			c, _ = client.Open(ctx, opts)
			continue
		}
		table, err := c.Table(ctx, name)
		began, share := time.Now(), ""
		if err == nil {
			share, err = table.IncrShare(ctx, []byte(ProbeKey), nil, 1) // the name of a share tells its site
		}
		cluster, _, _ := strings.Cut(share, ".")
		if id, _ := strconv.Atoi(cluster); err == nil {
			p.mu.Lock()
			p.counts[name+share]++
			p.acks[name] = append(p.acks[name], Ack{id - 1, began, time.Now(), share, p.counts[name+share]})
			p.mu.Unlock()
		}
	}
}

// Acks returns the acknowledged writes of a table so far.
func (p *Probes) Acks(table string) []Ack {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.acks[table])
}

// Stop ends the probes, and returns the acknowledged writes of each table in the order of their ends.
func (p *Probes) Stop() map[string][]Ack {
	p.stop()
	p.running.Wait()
	return p.acks
}

// SecondWriter fails unless the writes have moved at most once, from the former writer to one other site. The
// former one must acknowledge no write that began after the other had acknowledged one.
func SecondWriter(acks map[string][]Ack, former int) error {
	for table, list := range acks {
		var first *Ack // of another site
		for _, a := range list {
			if a.Site != former && first == nil {
				first = &a
			} else if first != nil && a.Site != first.Site && a.Began.After(first.Ended) {
				return fmt.Errorf("TWO WRITERS of table %s: %s accepted a write %s after %s did", table, Name(a.Site), a.Began.Sub(first.Ended), Name(first.Site))
			}
		}
	}
	return nil
}
