package seed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/fill"
)

// In an applier's JobStatus, Seed is the id of the requested sync, Yield that of the latest
// failback, and Withdrawn says that a later failover has cancelled that failback. The state
// Unseeded means that the applier waits for its initial sync, and Regression that it has seen a
// rollback of the source. A holder is a target partition that can get rows of a source partition.

// Scheduler runs the syncs that a node's appliers wait for: the initial sync of a link, and a resync
// after a gap in its stream. Set all exported fields before Run.
type Scheduler struct {
	Appliers *applier.Manager
	// Table returns a table of this cluster, or nil if it does not exist.
	Table func(id int32) *metaapi.Table
	// Self says how to reach this cluster's nodes.
	Self func() direct.Options
	// Backup returns Options.Backup for a source partition.
	Backup func(ctx context.Context, c *links.InboundConfig, partition int32) iter.Seq2[export.Row, error]
	// SaveRolledBack durably appends rows that a failback rolls back to a file, and returns its path.
	SaveRolledBack func(name string, rows []export.Row) (path string, err error)
	Logger         *slog.Logger
	// Loads returns this node's id and its way to the replicas' loads, or nil if syncs must not use loads. It may be nil.
	Loads func() (keys.NodeID, load.Nodes)
	// Applied returns a table as the node's replica of a partition has stored it, or nil. Loads needs it.
	Applied func(keys.PartitionID) *metaapi.Table
	// Pace waits after MakeFiles has worked on some bytes.
	Pace func(ctx context.Context, bytes int, took time.Duration) error

	clusters direct.Pool

	mu      sync.Mutex // guards what follows, and the fields of tasks
	tasks   map[taskKey]*task
	digests map[taskKey]*atomic.Pointer[export.Digests] // Options.Shared of the running syncs, by holderOf
}

type taskKey struct {
	table     int32
	link      string
	partition int32
}

// task is the sync of one source partition: running, finished, or waiting for a retry.
type task struct {
	cancel       context.CancelFunc // nil = not running
	job          applier.JobStatus  // of the applier that waits for the sync, as of the last step
	number       int64              // id of the requested sync (JobStatus.Seed) that the last attempt was for
	began, ended time.Time          // of the last attempt; ended also dates a stall
	progress     Progress
	meter        meter
	err          error         // of the last attempt
	pause        time.Duration // between ended and the next attempt
	backoff      retry.Backoff // of failed attempts
	repeats      retry.Backoff // of finished syncs after which the applier has stopped again
	done         bool
}

// meter measures a rate over the last few seconds.
type meter struct {
	since            time.Time
	bytes, perSecond uint64
}

// note records the number of bytes copied so far. It updates the rate every five seconds, and the first time after one
// second.
func (m *meter) note(bytes uint64, now time.Time) {
	switch took := now.Sub(m.since); {
	case m.bytes == 0 || bytes < m.bytes: // start again: an attempt's first count includes earlier attempts
		*m = meter{now, bytes, 0}
	case took >= 5*time.Second || m.perSecond == 0 && took >= time.Second:
		*m = meter{now, bytes, uint64(float64(bytes-m.bytes) / took.Seconds())}
	}
}

const (
	// syncsAtOnce bounds the partitions that a node syncs at the same time.
	syncsAtOnce   = 4
	scheduleEvery = time.Second
	// The first retry is quick, because a link is applied at one cluster just before the other.
	minRetry, maxRetry = 200 * time.Millisecond, time.Minute
	// divergedRecheck is how often a diverged partition compares the headers of both sides again.
	divergedRecheck = 5 * time.Second
	// resumeWithin is how long an applier may take to notice a finished sync, and the longest
	// pause between syncs that succeed without getting it to run.
	resumeWithin = 12 * time.Second
	// headTimeout bounds an applier's request for its source's history; the stream waits meanwhile.
	headTimeout = 5 * time.Second
	// renewTimeout bounds a request to a control plane.
	renewTimeout = 10 * time.Second
)

// Run starts and stops syncs until ctx ends.
func (s *Scheduler) Run(ctx context.Context) error {
	s.schedule(ctx, s.sync)
	_ = s.clusters.Close() // no write is pending
	return nil
}

// syncFunc syncs one source partition.
type syncFunc func(context.Context, *task, *applier.JobStatus) (Result, error)

// schedule calls step every second, and whenever a sync is wanted or ends. It returns when ctx and all syncs have
// ended.
func (s *Scheduler) schedule(ctx context.Context, run syncFunc) {
	var running sync.WaitGroup
	wakeUp := s.Appliers.SeedsDue() // signalled when an applier wants a sync, and by step when one ends
	wake.Signal(wakeUp)
	wake.Every(ctx, scheduleEvery, wakeUp, func() { s.step(ctx, s.Appliers.Status(), run, &running, wakeUp) })
	running.Wait()
}

// step stops the syncs that no applier needs any more, and starts the ones that are due.
func (s *Scheduler) step(ctx context.Context, jobs []applier.JobStatus, run syncFunc, running *sync.WaitGroup, wakeUp chan<- struct{}) {
	now := time.Now()
	wanted, starting := map[taskKey]applier.JobStatus{}, map[taskKey]bool{}
	for _, j := range jobs {
		switch k := (taskKey{j.Table, j.Link, j.Job.Source.Partition}); {
		case j.Status.WantsSeed(now):
			wanted[k] = j
		case j.Status.State == applier.Starting:
			starting[k] = true
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tasks == nil {
		s.tasks = map[taskKey]*task{}
	}
	oldDigests := s.digests
	s.digests = map[taskKey]*atomic.Pointer[export.Digests]{}
	active, holderBusy := 0, map[taskKey]bool{} // by holderOf
	for k, t := range s.tasks {
		j, isWanted := wanted[k]
		switch {
		case isWanted && t.number != j.Seed: // a newer sync was requested
			t.done = false
			t.err = nil
			t.pause = 0
			t.backoff = retry.Backoff{}
			if t.cancel != nil {
				t.cancel()
				active++ // the cancelled attempt counts until it has returned
			}
		case isWanted && t.cancel != nil:
			active++
			if j.Status.State == applier.Unseeded || t.err == nil { // a stalled resync, unlike an initial sync, lets its siblings start
				holderBusy[holderOf(&j)] = true
			}
		case isWanted, t.done && starting[k]: // keep the task: it is due later, or its applier is just resuming after it
		case t.cancel != nil: // running, and no longer wanted
			t.cancel()
		default:
			delete(s.tasks, k)
		}
	}
	// A holder is finished before the next one begins, so that few holders' digests take memory: new tasks of a holder
	// that has digests go first. Otherwise the order is random, so that no table waits for all of another.
	var first, others []*task
	for k, j := range wanted {
		t := s.tasks[k]
		if t == nil {
			t = &task{number: j.Seed}
			s.tasks[k] = t
		}
		t.job = j
		if t.done && t.needsRepeat(j.Status.Since, now) {
			t.done = false
		}
		if oldDigests[holderOf(&j)] != nil && t.began.IsZero() {
			first = append(first, t)
		} else {
			others = append(others, t)
		}
	}
	for _, t := range append(first, others...) {
		j := t.job
		holder := holderOf(&j)
		due := t.cancel == nil && !t.done && now.Sub(t.ended) >= t.pause
		if due && active < syncsAtOnce && !holderBusy[holder] {
			active++
			holderBusy[holder] = true
			ctx, cancel := context.WithCancel(ctx)
			t.cancel = cancel
			t.number = j.Seed
			t.began = now
			t.progress = Progress{}
			t.meter = meter{}
			running.Go(func() { s.attempt(ctx, run, t, &j, wakeUp); wake.Signal(wakeUp) })
		}
		if t.cancel != nil { // only the holders with a running sync keep their digests
			s.digests[holder] = cmp.Or(oldDigests[holder], s.digests[holder], new(atomic.Pointer[export.Digests]))
		}
	}
}

// holderOf returns a key that is equal for the syncs which one load or one comparison may serve, and which run one at a
// time. If the source's partition count is a multiple of the target's, each source partition has a single holder
// (Runner), and the key names that. Otherwise every sync has its own key.
func holderOf(j *applier.JobStatus) taskKey {
	k := taskKey{j.Table, j.Link, j.Job.Source.Partition}
	if j.Shape.Targets > 0 && j.Shape.Sources%j.Shape.Targets == 0 {
		k.partition = j.Shape.Runner(k.partition)
	}
	return k
}

// needsRepeat reports whether a finished sync must run again, given that its applier has wanted a sync since
// wantedSince. If that is after the sync, the stream has a new gap, and only the backoff is awaited. Otherwise the
// applier may not have noticed the sync yet, and gets more time.
func (t *task) needsRepeat(wantedSince, now time.Time) bool {
	if wantedSince.After(t.ended) {
		return now.Sub(t.ended) >= t.pause
	}
	return now.Sub(t.ended) >= resumeWithin
}

// attempt syncs a partition and records the outcome in t. It signals due when a retry is due.
func (s *Scheduler) attempt(ctx context.Context, run syncFunc, t *task, j *applier.JobStatus, due chan<- struct{}) {
	result, err := run(export.OnStall(ctx, func(err error) { s.stalled(t, err) }), t, j)
	s.mu.Lock()
	defer s.mu.Unlock()
	cancelled := ctx.Err() != nil
	t.cancel()
	t.cancel, t.ended = nil, time.Now()
	log := s.Logger.With("link", j.Link, "table", j.TableName, "source", j.Job.Source.String())
	switch {
	case err == nil:
		t.done = true
		t.err = nil
		t.pause = t.repeats.Next(minRetry, resumeWithin)
		t.backoff = retry.Backoff{}
		s.Appliers.Recheck(j.Table, j.Link, j.Job.Source.Partition)
		log.Info("synced a partition", "what", result.Progress.String(), "position", result.Position.String(), "resumed", result.Resumed)
	case divergedState(err) != "":
		if divergedState(t.err) == "" { // log it only once
			log.Error("link stopped until an operator decides: pegasus link status "+j.Link, "error", err)
		}
		t.err, t.pause = err, divergedRecheck
	case !cancelled:
		t.failed(err, due)
		log.Warn("cannot sync a partition; retrying", "error", err, "pause", t.pause)
	}
}

// failed schedules the next attempt, and signals due at that time.
func (t *task) failed(err error, due chan<- struct{}) {
	t.err, t.pause = err, t.backoff.Next(minRetry, maxRetry)
	time.AfterFunc(t.pause, func() { wake.Signal(due) })
}

// stalled records why a running sync makes no progress, for its status. It keeps an error that asks for an operator's
// decision.
func (s *Scheduler) stalled(t *task, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if divergedState(t.err) == "" {
		t.err, t.ended = err, time.Now()
	}
}

// sync is the syncFunc of a node: it connects to both clusters, checks that the source still has the link's table, and
// calls Run with the link's options.
func (s *Scheduler) sync(ctx context.Context, t *task, j *applier.JobStatus) (Result, error) {
	c := &j.Config
	self := s.Self()
	target, err := s.clusters.Get(ctx, fmt.Sprint("self ", self.Secured), self)
	if err != nil {
		return Result{}, err
	}
	source, sourceTable, err := s.Source(ctx, c)
	if err != nil {
		return Result{}, err
	}
	if sourceTable.ID != c.SourceTableID {
		return Result{}, errcode.Errorf(errcode.LinkOutdated, "table %s of cluster %s has id %d, but had %d when the link was applied: it was recreated; apply the link again",
			c.SourceTable, c.Source.Name, sourceTable.ID, c.SourceTableID)
	}
	if p := j.Job.Source.Partition; p >= sourceTable.Partitions { // waiting for its leader would hold up the other partitions of its holder
		return Result{}, fmt.Errorf("table %s of cluster %s has no partition %d, as after a rollback to before a split", c.SourceTable, c.Source.Name, p)
	}
	if _, err := target.Table(ctx, j.TableName); err != nil {
		return Result{}, err
	}
	if j.Status.State == applier.Unseeded && s.Applied != nil { // an initial sync, which may use a load
		s.awaitDescriptor(ctx, keys.PartitionID{Table: j.Table, Index: j.Shape.Runner(j.Job.Source.Partition)})
	}
	// Yield, the failback's id, is a time.
	rolledBackFile := fmt.Sprintf("%s.%s.%d.jsonl", j.Link, time.Unix(j.Yield, 0).UTC().Format("20060102T150405Z"), j.Job.Source.Partition)
	var rolledBack struct {
		sync.Mutex // orders appends
		rows       int
		path       string
	}
	siblings, shared := s.siblingsOf(j)
	table := s.Table(j.Table)
	result, err := Run(ctx, Options{
		Siblings: siblings, Shared: shared,
		Source: source, Of: j.Job.Source, Sources: j.Shape.Sources, Stream: links.StreamName(c.Kafka.Name, c.Topic),
		Target: target, Table: j.Table, Targets: j.Shape.Targets, Existing: onExisting(c), OneWay: !c.Both, Keep: s.otherSources(j),
		Yield: j.Yield, Withdrawn: j.Withdrawn, Number: j.Seed, FirstNumber: j.FirstSeed, Resolution: j.Resolution,
		Forked: j.Status.State == applier.Regression, ReadOnly: table != nil && table.ReadOnly != "",
		Prefixes: c.Prefixes(), Backup: s.Backup(ctx, c, j.Job.Source.Partition), Logger: s.Logger,
		Loads: s.loadsFor(t, j), Link: j.Link, LeastLoadBytes: 512 << 10,
		Lost: func(rows []export.Row) (err error) {
			rolledBack.Lock()
			defer rolledBack.Unlock()
			rolledBack.rows += len(rows)
			rolledBack.path, err = s.SaveRolledBack(rolledBackFile, rows)
			return err
		},
		DecidedFor: func(ctx context.Context) (*admin.SourceHistory, error) {
			return decidedFor(ctx, self.Control(renewTimeout), j.Link, j.Seed, source, sourceTable)
		},
		Renew: func(ctx context.Context, above uint32) error {
			return admin.RenewLinkRoute.At(j.Link).Do(ctx, direct.To(&c.Source).From(self.Node).Control(renewTimeout), admin.Renew{Generation: above})
		},
		Advance: func(ctx context.Context, past hlc.Timestamp) error {
			why := admin.Because{By: "link " + j.Link, Why: "its target has later timestamps of this cluster"}
			return direct.To(&c.Source).From(self.Node).Control(renewTimeout).AcceptClock(ctx, j.Link, admin.AcceptClock{Seen: past.Time(), Advance: true, Because: why})
		},
		Progress: func(p Progress) {
			s.mu.Lock()
			defer s.mu.Unlock()
			t.progress, t.err = p, nil
		},
	})
	if rolledBack.rows > 0 {
		s.Logger.Warn("failback rolled back writes that the other cluster never received; they are saved in a file",
			"link", j.Link, "rows", rolledBack.rows, "file", rolledBack.path)
	}
	return result, err
}

// siblingsOf returns Options.Siblings and Options.Shared. Siblings are the other waiting syncs of the same holder, if
// their options are equal: the source table, the partition counts, the sync id (Seed), the failback (Yield, Withdrawn)
// and the operator's decision. Each is yielded with whether its applier has seen a fork. Shared keeps the holder's
// digests for them.
func (s *Scheduler) siblingsOf(j *applier.JobStatus) (iter.Seq2[int32, bool], *atomic.Pointer[export.Digests]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	holder := holderOf(j)
	inspect := func(partition int32) (forked, isSibling bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		t := s.tasks[taskKey{j.Table, j.Link, partition}]
		if t == nil || t.cancel != nil || t.done {
			return false, false
		}
		other := &t.job
		return other.Status.State == applier.Regression, other.Job.Source.Table == j.Job.Source.Table && other.Shape == j.Shape &&
			other.Seed == j.Seed && other.Yield == j.Yield && other.Withdrawn == j.Withdrawn && other.Resolution == j.Resolution
	}
	return func(yield func(int32, bool) bool) {
		for _, partition := range j.Shape.Held(holder.partition) {
			if forked, isSibling := inspect(partition); isSibling && !yield(partition, forked) {
				return
			}
		}
	}, cmp.Or(s.digests[holder], new(atomic.Pointer[export.Digests]))
}

// loadsFor returns Options.Loads for the partition that the job's rows go to, or nil if syncs must not use loads.
func (s *Scheduler) loadsFor(t *task, j *applier.JobStatus) fill.Loads {
	if s.Loads == nil {
		return nil
	}
	node, nodes := s.Loads()
	if nodes == nil {
		return nil
	}
	return localLoads{nodes, node, j.Shape.Runner(j.Job.Source.Partition), func(err error) { s.stalled(t, err) }}
}

// onExisting returns the policy for rows that the target already has. A two-way link (Both) cannot refuse them: its
// sync in the opposite direction finds the rows that the first sync has copied. Applying the link has already checked
// that at most one side had rows.
func onExisting(c *links.InboundConfig) Existing {
	if c.Both && c.OnExisting == links.Refuse {
		return Merge
	}
	return Existing(c.OnExisting)
}

// otherSources returns the clusters from which the table receives rows over other links.
func (s *Scheduler) otherSources(j *applier.JobStatus) (ids []uint8) {
	if t := s.Table(j.Table); t != nil {
		for _, in := range t.Inbound {
			if in.Cluster != j.Job.Source.Cluster {
				ids = append(ids, in.Cluster)
			}
		}
	}
	return ids
}

// Source returns the connection to a link's source, which the scheduler owns, and the source table.
func (s *Scheduler) Source(ctx context.Context, c *links.InboundConfig) (*direct.Cluster, direct.Table, error) {
	opts := direct.To(&c.Source).From(s.Self().Node)
	opts.Logger = s.Logger
	source, err := s.clusters.Get(ctx, fmt.Sprintf("%+v", c.Source), opts)
	if err != nil {
		return nil, direct.Table{}, err
	}
	table, err := source.Table(ctx, c.SourceTable)
	return source, table, err
}

// SourceHead returns applier.Options.Head for a job: a function that reads the header of the job's source partition, by
// which the applier checks the source's history.
func (s *Scheduler) SourceHead(job applier.Job) func(context.Context) (*export.Header, error) {
	return func(ctx context.Context) (*export.Header, error) {
		ctx, cancel := context.WithTimeout(ctx, headTimeout)
		defer cancel()
		source, _, err := s.Source(ctx, &job.Config)
		if err != nil {
			return nil, err
		}
		return export.Head(ctx, source, export.Partition{Table: job.Source.Table, Partition: job.Source.Partition})
	}
}

// Publishes asks the source of a job whether it still publishes the job's table to its topic in a generation.
func (s *Scheduler) Publishes(ctx context.Context, job applier.Job, generation uint32) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, headTimeout)
	defer cancel()
	source, table, err := s.Source(ctx, &job.Config)
	if err != nil || table.ID != job.Source.Table {
		return false, err
	}
	head, err := export.Head(ctx, source, export.Partition{Table: table.ID, Partition: job.Source.Partition})
	if err != nil {
		return false, err
	}
	at, published := head.Stream(links.StreamName(job.Config.Kafka.Name, job.Config.Topic))
	return published && at.Generation == generation, nil
}

// divergedState returns the link state for an error that needs an operator's decision, "" for others.
func divergedState(err error) string {
	switch {
	case errors.Is(err, ErrDiverged):
		return metaapi.LinkDiverged
	case errors.Is(err, ErrPeerDiverged):
		return admin.LinkPeerDiverged
	}
	return ""
}

// failureCode returns the code of a sync's error. A refusal by the source's nodes or control plane has only an HTTP
// status, which is translated.
func failureCode(err error) errcode.Code {
	refused := func(status int) bool {
		byNode, ok := errors.AsType[*export.RefusedError](err)
		return ok && byNode.Status == status || admin.Refused(err, status)
	}
	switch {
	case refused(http.StatusUnauthorized):
		return errcode.TokenRefused
	case refused(http.StatusForbidden):
		return errcode.PeerForbids
	}
	return errcode.Of(err)
}

// errorOutdated is how long a sync shows its last error while its retry waits for other syncs, which may take hours.
const errorOutdated = 5 * time.Second

// stateSyncing is the state of a partition that is being synced.
// Link state: An initial sync or a resync is copying rows.
const stateSyncing = "seeding"

// Report adds the state of a partition's sync to its applier's report.
func (s *Scheduler) Report(r *metaapi.LinkReport) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.tasks[taskKey{r.Partition.Table, r.Name, r.Partition.Index}]
	switch {
	case t == nil || r.State == metaapi.LinkRunning || r.State == metaapi.LinkPaused:
		return
	case divergedState(t.err) != "":
		r.State = divergedState(t.err)
		r.Why = errors.Unwrap(t.err).Error() // without the prefix that Run adds
		r.LastError = ""
		return
	}
	r.Ahead = true // some rows are newer than others, so the table is at no consistent point
	switch {
	case t.cancel != nil && t.err == nil: // running; a retry shows the last error until it makes progress
		t.progress.Elapsed = time.Since(t.began)
		r.State, r.Why = stateSyncing, r.Why+"; "+t.progress.String()
		if p := t.progress; p.Total > 0 {
			t.meter.note(p.Bytes, time.Now())
			r.SyncedBytes = p.Bytes
			r.SyncTotalBytes = p.Total
			r.SyncBytesPerSecond = t.meter.perSecond
			r.SyncPartitions = p.Partitions
		}
	case t.done:
		r.State, r.Why = stateSyncing, "synced; duplication is about to resume"
	case t.err != nil && (t.cancel != nil || time.Since(t.ended) < t.pause+errorOutdated): // stalled, or recently failed
		r.Why, r.Code = r.Why+admin.SeedFails+t.err.Error(), failureCode(t.err)
		r.LastError, r.LastErrorUnixMS = t.err.Error(), t.ended.UnixMilli()
	default:
		r.State = stateSyncing
		r.Why += "; its sync is queued behind others"
	}
}
