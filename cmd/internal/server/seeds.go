package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/retry"
)

// seeder brings the rows that appliers wait for, from the source's nodes: where a link begins, and where its stream has a gap.
type seeder struct {
	s      *Server
	log    *slog.Logger
	status func() []applier.JobStatus
	tables func(id int32) *metaapi.Table
	seeded func(table int32, link string, partition int32)
	// fetching bounds what all seeds read of backups, nil does not.
	fetching *rate.Limiter

	mu   sync.Mutex // guards runs, and what is in them
	runs map[seedKey]*seedRun

	reach sync.Mutex // guards what follows; it may be held for as long as a cluster does not answer
	own   *direct.Cluster
	far   map[string]*direct.Cluster // by how they are reached
}

type seedKey struct {
	table     int32
	link      string
	partition int32
}

// seedRun is the seed of one source partition: under way, or failed and to be begun again.
type seedRun struct {
	cancel   context.CancelFunc // nil = not under way
	number   int64              // of the seed, see metaapi.Inbound
	began    time.Time
	progress seed.Progress
	err      error // of the last attempt
	failed   time.Time
	pause    time.Duration
	done     bool
}

const (
	// seedsAtOnce bounds the partitions that a node seeds at the same time.
	seedsAtOnce = 4
	seedLook    = time.Second
	seedRetry   = 2 * time.Second // doubled from one failure to the next
	seedMaxWait = time.Minute
	// seedRecheck is how often a diverged partition compares the headers of both sides again.
	seedRecheck = 5 * time.Second
	// seedSettle is how long an applier may take to go on from a seed that has ended.
	seedSettle = 12 * time.Second
)

func newSeeder(s *Server, appliers *applier.Manager, tables func(id int32) *metaapi.Table) *seeder {
	return &seeder{
		s: s, log: s.log.With("part", "seeds"), status: appliers.Status, seeded: appliers.Recheck, tables: tables, runs: map[seedKey]*seedRun{}, far: map[string]*direct.Cluster{},
		fetching: s.backupLimit(),
	}
}

// run begins and ends seeds until ctx ends.
func (d *seeder) run(ctx context.Context) error {
	if err := os.RemoveAll(d.s.path(seedScratch)); err != nil {
		d.log.Warn("what the seeds of an earlier process have fetched stays", "error", err)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		for {
			d.step(ctx, g)
			if retry.Sleep(ctx, seedLook) != nil {
				return nil
			}
		}
	})
	err := g.Wait()
	d.close()
	return err
}

func (d *seeder) close() {
	for _, c := range d.far {
		_ = c.Close() // nothing is written through it
	}
	if d.own != nil {
		_ = d.own.Close()
	}
}

// step ends the seeds that nobody waits for any more, and begins those that somebody does.
func (d *seeder) step(ctx context.Context, g *errgroup.Group) {
	now := time.Now()
	wanted := map[seedKey]applier.JobStatus{}
	for _, j := range d.status() {
		if j.Status.WantsSeed(now) {
			wanted[seedKey{j.Table, j.Link, j.Job.Source.Partition}] = j
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	busy := 0
	for k, r := range d.runs {
		j, is := wanted[k]
		switch {
		case is && r.number != j.Seed: // another one is asked for by now
			if r.done, r.err, r.pause = false, nil, 0; r.cancel != nil {
				r.cancel()
				busy++
			}
		case is && r.cancel != nil:
			busy++
		case is:
		case r.cancel != nil:
			r.cancel()
		default:
			delete(d.runs, k)
		}
	}
	for k, j := range wanted {
		r := d.runs[k]
		if r == nil {
			r = &seedRun{number: j.Seed}
			d.runs[k] = r
		}
		if busy < seedsAtOnce && r.cancel == nil && !r.done && now.Sub(r.failed) >= r.pause {
			busy++
			d.start(ctx, g, r, j, now)
		}
		if r.done && now.Sub(r.failed) >= seedSettle { // it was not what the applier waited for
			r.done = false
		}
	}
}

// start begins a seed; the caller holds mu.
func (d *seeder) start(ctx context.Context, g *errgroup.Group, r *seedRun, j applier.JobStatus, now time.Time) {
	ctx, r.cancel = context.WithCancel(ctx)
	r.number, r.began, r.progress = j.Seed, now, seed.Progress{}
	g.Go(func() error {
		result, err := d.seed(ctx, r, &j)
		d.mu.Lock()
		defer d.mu.Unlock()
		ended := ctx.Err() != nil
		r.cancel()
		r.cancel, r.failed = nil, time.Now()
		log := d.log.With("link", j.Link, "table", j.TableName, "source", j.Job.Source.String())
		switch {
		case err == nil:
			r.done, r.err, r.pause = true, nil, 0
			d.seeded(j.Table, j.Link, j.Job.Source.Partition)
			log.Info("seeded a partition", "what", result.Progress.String(), "position", result.Position.String(), "resumed", result.Resumed)
		case undecided(err) != "":
			if undecided(r.err) == "" {
				log.Error("link stopped until an operator decides: pegasus link why "+j.Link, "error", err)
			}
			r.err, r.pause = err, seedRecheck
		case !ended:
			r.err, r.pause = err, min(max(2*r.pause, seedRetry), seedMaxWait)
			log.Warn("a partition cannot be seeded, trying again", "error", err, "pause", r.pause)
		}
		return nil
	})
}

// seed brings one partition.
func (d *seeder) seed(ctx context.Context, r *seedRun, j *applier.JobStatus) (seed.Result, error) {
	c := &j.Config
	source, own, err := d.clusters(ctx, c)
	if err != nil {
		return seed.Result{}, err
	}
	far, err := source.Table(ctx, c.SourceTable)
	if err != nil {
		return seed.Result{}, err
	}
	if far.ID != c.SourceTableID {
		return seed.Result{}, fmt.Errorf("table %s of cluster %s has id %d, and had %d when the link was applied: it was made anew, apply the link again",
			c.SourceTable, c.Source.Name, far.ID, c.SourceTableID)
	}
	if _, err := own.Table(ctx, j.TableName); err != nil {
		return seed.Result{}, err
	}
	name := fmt.Sprintf("%s.%s.%d.jsonl", j.Link, time.Unix(j.Yield, 0).UTC().Format("20060102T150405Z"), j.Job.Source.Partition)
	lost := lostRows{path: filepath.Join(d.s.path(lostDir), name)}
	opts := seed.Options{
		Yield: j.Yield, Number: j.Seed, Lost: lost.keep,
		Resolution: j.Resolution, Forked: j.Status.State == applier.Regression, Renew: renew(&j.Job),
		Source: source, Target: own, Of: j.Job.Source, Sources: j.Shape.Sources, Stream: links.StreamName(c.Kafka.Name, c.Topic),
		Table: j.Table, Targets: j.Shape.Targets, Existing: existing(c), OneWay: !c.Both, Keep: d.others(j), Logger: d.log,
		Prefixes: c.Prefixes(), Backup: d.backupOf(ctx, c, j.Job.Source.Partition),
		Progress: func(p seed.Progress) {
			d.mu.Lock()
			defer d.mu.Unlock()
			r.progress, r.err = p, nil
		},
	}
	result, err := seed.Run(ctx, opts)
	if lost.rows > 0 {
		d.log.Warn("rows that the other cluster never got gave way to what it has, and are kept in a file", "link", j.Link, "rows", lost.rows, "file", lost.path)
	}
	return result, err
}

// existing is what becomes of rows that are there. A link both ways begins with rows at one side at most, which its plan has looked at: the
// seed back finds those that the seed there has brought.
func existing(c *links.InboundConfig) seed.Existing {
	if c.Both && c.OnExisting == links.Refuse {
		return seed.Merge
	}
	return seed.Existing(c.OnExisting)
}

// others are the clusters that the table receives rows from by other links.
func (d *seeder) others(j *applier.JobStatus) (ids []uint8) {
	t := d.tables(j.Table)
	if t == nil {
		return nil
	}
	for _, in := range t.Inbound {
		if in.Cluster != j.Job.Source.Cluster {
			ids = append(ids, in.Cluster)
		}
	}
	return ids
}

// clusters are the source and this cluster, as who asks from outside sees them.
func (d *seeder) clusters(ctx context.Context, c *links.InboundConfig) (source, own *direct.Cluster, err error) {
	key := fmt.Sprintf("%+v", c.Source)
	d.reach.Lock()
	defer d.reach.Unlock()
	if d.own == nil {
		if d.own, err = direct.Open(ctx, d.s.self(d.log)); err != nil {
			return nil, nil, err
		}
	}
	if source = d.far[key]; source == nil {
		o := direct.To(&c.Source)
		o.Logger = d.log
		if source, err = direct.Open(ctx, o); err != nil {
			return nil, nil, err
		}
		d.far[key] = source
	}
	return source, d.own, nil
}

// self says how the nodes of this cluster are reached.
func (s *Server) self(log *slog.Logger) direct.Options {
	files := s.cfg.TLS
	return direct.Options{
		Name: s.cfg.Cluster.Name, Metas: s.metas(), Token: s.exportOptions().Token, Logger: log,
		TLS: links.TLS{CAFile: files.CAFile, CertFile: files.CertFile, KeyFile: files.KeyFile},
	}
}

// linkSeeding is the state of a partition whose rows are being brought.
const linkSeeding = "seeding"

// report completes what an applier says of itself with how its seed does.
func (d *seeder) report(r *metaapi.LinkReport) {
	d.mu.Lock()
	defer d.mu.Unlock()
	run := d.runs[seedKey{r.Partition.Table, r.Name, r.Partition.Index}]
	switch {
	case run == nil || r.State == metaapi.LinkRunning || r.State == metaapi.LinkPaused:
		return
	case undecided(run.err) != "":
		r.State, r.Why, r.LastError = undecided(run.err), errors.Unwrap(run.err).Error(), ""
		return
	}
	r.Ahead = true // some rows are newer than others
	switch {
	case run.cancel != nil && run.err == nil: // a retry counts once it makes progress
		run.progress.Elapsed = time.Since(run.began)
		r.Why, r.State = strings.Join([]string{r.Why, run.progress.String()}, "; "), linkSeeding
	case run.done:
		r.State, r.Why = linkSeeding, "seeded, about to go on"
	case run.err != nil:
		r.Why += admin.SeedFails + run.err.Error()
		r.LastError, r.LastErrorUnixMS = run.err.Error(), run.failed.UnixMilli()
	default:
		r.State = linkSeeding
		r.Why += "; its seed waits for others to end"
	}
}
