package meta

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/placement"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// claim is a take-over in progress: the member writes the fence row, then loads the state.
type claim struct{ term uint64 }

// fenceRow is the value of the fence. Number grows with each take-over, so no two are equal.
type fenceRow struct {
	Number uint64      `json:"number"`
	Node   keys.NodeID `json:"node"`
	Term   uint64      `json:"term"`
}

// tenure is what all components of one leadership share. Service.mu guards it and them.
type tenure struct {
	state    *state // changed only by durable transactions
	opts     *Options
	log      *slog.Logger
	since    time.Time            // time of the take-over
	warnings map[string]time.Time // see warn
}

// leading exists only while this member leads, and is rebuilt at each take-over. It serializes
// writes, runs reconcile and assembles replies. State learned from heartbeats and from other
// clusters belongs to its components, each of which knows only those listed before it.
type leading struct {
	firstTable int32  // settings.NextTable at the election
	era        uint64 // see metaapi.HeartbeatReply.Era; 0 before the first heartbeat

	*tenure
	s     *Service
	term  uint64
	fence []byte // value of the fence row

	nodes    *liveness
	parts    *partitionTracker
	balancer *balancer
	splits   *splitter
	links    *links.Leader
	access   accessFeed
	refusals *openRefusals

	nextReview time.Time // of reviewLeadership

	queue       []*command
	flight      *tx                     // the write in flight, or nil
	waiters     map[int32][]func(error) // by table: callers waiting until all its partitions are stored
	tables      uint64                  // version of the table list that nodes get
	told        map[keys.NodeID]toldTables
	dirty       bool         // a report or write has changed something since the last reconcile
	linksJudged time.Time    // for the event log
	described   []admin.Link // at that time
	reconciled  time.Time
	counted     time.Time // when log sequences were last stored
}

// command is a requested change. It runs when no write is in flight, so it sees durable state.
type command struct {
	run  func(tx *tx)
	done func(err error) // called once the staged rows are durable, or with the error
	// link is set if the command reads and changes only that link and its table, for the caller by.
	link, by string
	// job is set if the command only stores that job.
	job *job.Job
}

// errNotLeading fails the commands of a member that does not lead, or stops leading before they
// run.
var errNotLeading = fmt.Errorf("%w: this meta member does not lead", ErrNotWritten)

const (
	// lapsePatience is how long after it last had its lease a leader still waits for it. With the time between two
	// heartbeats it is below the silence after which a node, or a linked cluster, is taken for lost.
	lapsePatience = 2 * time.Second
	lapsePoll     = 5 * time.Millisecond
)

// status returns the raft status, after outwaiting a short lapse of the lease. Starting over would restart all
// jobs, undo a switchover, and delay a failover by a whole write lease. The wait holds mu, so nothing is decided or
// answered meanwhile. If the lease returns in the same term, no other member has led.
func (s *Service) status() StoreStatus {
	for {
		st := s.opts.Store.Status()
		if st.Serving {
			s.served = s.opts.Now()
		}
		lapsed := !st.Serving && s.lead != nil && st.Term == s.lead.term && st.Leader == s.opts.Self
		if !lapsed || s.opts.Sleep == nil || s.opts.Now().Sub(s.served) >= lapsePatience {
			return st
		}
		s.opts.Sleep(lapsePoll)
	}
}

// follow starts or stops leading, according to the raft status of this member.
func (s *Service) follow(now time.Time) {
	st := s.status()
	if s.lead != nil && (!st.Serving || st.Term != s.lead.term) {
		if st.Term == s.lead.term && st.Leader == s.opts.Self && s.parked == nil { // only the lease has lapsed
			s.parked, s.lead.flight = s.lead.flight, nil
		}
		s.stopLeading(fmt.Sprintf("term %d, serving %t", st.Term, st.Serving))
	}
	if s.claim != nil && s.claim.term != st.Term {
		s.claim = nil
	}
	if st.Serving && s.lead == nil && s.claim == nil {
		s.takeOver(now, st.Term)
	}
}

// takeOver starts leading. It replaces the fence row with the next one (meta.M1), and writes the
// cluster's identity if there is none.
func (s *Service) takeOver(now time.Time, term uint64) {
	old, value, st, err := s.scan()
	if err != nil {
		s.complain(fmt.Errorf("load state: %w", err))
		return
	}
	if err := s.checkIdentity(st.cluster); err != nil {
		s.complain(err)
		return
	}
	fence := encodeRow(fenceRow{Number: old.Number + 1, Node: s.opts.Self, Term: term})
	muts := []mutation.Mutation{put(rowFence, fence)}
	if st.cluster.UUID == "" {
		cluster, err := s.newCluster(now)
		if err != nil {
			s.complain(err)
			return
		}
		muts = append(muts, put(rowCluster, encodeRow(cluster)), put(rowSettings, encodeRow(settings{Level: Lively, NextTable: 1})))
		version := s.foundingVersion()
		if version > metaapi.Version1 {
			muts = append(muts, put(rowClusterVersion, encodeRow(versionRow{Finalized: version, Acknowledged: version})))
		}
		s.log.Info("create the cluster", "name", cluster.Name, "uuid", cluster.UUID, "id", cluster.ID, "version", version)
	}
	// gofail: var crashBeforeFence struct{}
	// crash()
	c := &claim{term: term}
	s.claim = c
	s.opts.Store.Propose(Fence{Key: rowKey(rowFence), Value: value}, muts, func(err error) {
		s.complete(func() { s.claimed(c, fence, err) })
	})
	s.settle()
}

// scan reads all rows.
func (s *Service) scan() (fence fenceRow, value []byte, st *state, err error) {
	st = newState()
	err = s.opts.Store.Scan(rowPrefix, func(key, data []byte) error {
		name := string(key[len(rowPrefix):])
		if name == rowFence {
			value = bytes.Clone(data)
			fence, err = decodeRow[fenceRow](data)
			return err
		}
		return st.load(name, data)
	})
	return fence, value, st, err
}

// claimed loads the state once the fence is durable. By then every write of an earlier leader has
// either been applied or can no longer succeed.
func (s *Service) claimed(c *claim, fence []byte, err error) {
	if s.claim != c {
		return
	}
	s.claim = nil
	if err != nil {
		s.complain(fmt.Errorf("write fence: %w", err))
		return
	}
	_, value, st, err := s.scan()
	if err == nil && !bytes.Equal(value, fence) {
		err = ErrFenced
	}
	if err != nil {
		s.complain(fmt.Errorf("load state: %w", err))
		return
	}
	// gofail: var crashAfterFence struct{}
	// crash()
	s.trouble.Store("")
	s.begin(c.term, fence, st)
}

func (s *Service) begin(term uint64, fence []byte, st *state) {
	f, _ := decodeRow[fenceRow](fence)
	now := s.opts.Now()
	s.rebuild.gathered = nil
	t := &tenure{state: st, opts: &s.opts, log: s.log, since: now, warnings: map[string]time.Time{}}
	nodes := newLiveness(t, s.noted)
	parts := newPartitionTracker(t, nodes, f.Number<<32)
	s.lead = &leading{
		tenure: t, s: s, term: term, fence: fence, dirty: true, tables: firstTablesVersion(f, now), waiters: map[int32][]func(error){},
		told: map[keys.NodeID]toldTables{}, firstTable: st.settings.NextTable,
		nodes: nodes, parts: parts, balancer: newBalancer(t, nodes, parts),
		splits: &splitter{t, nodes, parts},
	}
	s.lead.links = s.links.NewLeader(s.lead.linkEnv())
	s.lead.refusals = resumeRefusals(st.events.list)
	s.links.WakeWitnesses()
	s.board.Load(slices.Collect(maps.Values(st.jobs)))
	s.log.Info("lead the control plane", "term", term, "tables", len(st.tables), "nodes", len(st.nodes))
}

// stopLeading drops the leader's state, and fails all waiting callers.
func (s *Service) stopLeading(why string) {
	l := s.lead
	if l == nil {
		return
	}
	s.lead = nil
	l.access.drop()
	s.log.Info("stop leading the control plane", "term", l.term, "reason", why)
	for _, c := range l.queue {
		s.answer(c.done, errNotLeading)
	}
	if l.flight != nil {
		s.answer(l.flight.done, errOutcomeUnknown)
	}
	for _, list := range l.waiters {
		for _, done := range list {
			s.answer(done, errNotLeading)
		}
	}
	s.after = append(s.after, s.board.Drop())
}

// errOutcomeUnknown fails a command whose write was in flight when leadership was lost.
var errOutcomeUnknown = errors.New("outcome unknown: this meta member lost its leadership during the write")

func (s *Service) answer(done func(error), err error) {
	if done != nil {
		s.after = append(s.after, func() { done(err) })
	}
}

func (s *Service) answerParked(err error) {
	if s.parked != nil {
		s.answer(s.parked.done, err)
		s.parked = nil
	}
}

func (s *Service) complain(err error) {
	if s.trouble.Swap(err.Error()) != err.Error() {
		s.log.Warn("this member cannot lead the control plane yet", "err", err)
	}
}

func (s *Service) checkIdentity(c Cluster) error {
	if c.UUID == "" {
		return nil
	}
	if c.Name != s.opts.ClusterName || c.ID != s.opts.ClusterID {
		return fmt.Errorf("the stored cluster is %q with id %d, the configuration says %q with id %d: correct cluster.name and cluster.id",
			c.Name, c.ID, s.opts.ClusterName, s.opts.ClusterID)
	}
	return nil
}

func (s *Service) newCluster(now time.Time) (Cluster, error) {
	var raw [16]byte
	if _, err := io.ReadFull(s.opts.Rand, raw[:]); err != nil {
		return Cluster{}, fmt.Errorf("generate cluster uuid: %w", err)
	}
	raw[6], raw[8] = raw[6]&0x0F|0x40, raw[8]&0x3F|0x80 // a random UUID
	h := hex.EncodeToString(raw[:])
	uuid := h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
	return Cluster{UUID: uuid, Name: s.opts.ClusterName, ID: s.opts.ClusterID, CreateUnix: now.Unix()}, nil
}

// do queues a command, which runs as soon as no write is in flight. The caller holds mu.
func (s *Service) do(now time.Time, run func(*tx), done func(error)) {
	s.queue(now, &command{run: run, done: done})
}

func (s *Service) queue(now time.Time, c *command) {
	if s.lead == nil {
		s.answer(c.done, errNotLeading)
		return
	}
	s.lead.queue = append(s.lead.queue, c)
	s.pump(now)
}

// pump runs queued commands until one has to wait for its write.
func (s *Service) pump(now time.Time) {
	for l := s.lead; l != nil && l == s.lead && l.flight == nil && len(l.queue) > 0; {
		c := l.queue[0]
		l.queue = l.queue[1:]
		tx := &tx{l: l, now: now, done: c.done, index: map[string]int{}}
		c.run(tx)
		if c.link != "" {
			l.joinLinkCommands(tx, c)
		} else if c.job != nil {
			l.joinJobCommands(tx)
		}
		s.write(tx)
	}
}

// joinLinkCommands adds the queued commands on links of other tables to the write of first. A job for a
// whole site sends one for each link, and clients wait until all are durable.
func (l *leading) joinLinkCommands(tx *tx, first *command) {
	tables := map[int32]bool{}
	joins := func(c *command) bool {
		k := l.state.Links[c.link]
		if k == nil || c.by != first.by || tables[k.TableID] || len(tables) == links.PerWrite {
			return false
		}
		tables[k.TableID] = true
		return true
	}
	if !joins(first) {
		return
	}
	for len(l.queue) > 0 && joins(l.queue[0]) {
		l.joinNext(tx)
	}
}

// joinJobCommands is joinLinkCommands for the rows of small jobs. A failover starts one for each table.
func (l *leading) joinJobCommands(tx *tx) {
	const smallBytes = 8 << 10
	joins := func(j *job.Job) bool {
		return j != nil && len(j.Spec)+len(j.Data) < smallBytes && !tx.staged(jobRow(j.ID))
	}
	for len(l.queue) > 0 && !tx.full() && joins(l.queue[0].job) {
		l.joinNext(tx)
	}
}

func (l *leading) joinNext(tx *tx) {
	c, earlier := l.queue[0], tx.done
	l.queue, tx.done = l.queue[1:], func(err error) { earlier(err); c.done(err) }
	tx.joined++
	c.run(tx)
}

// write proposes the rows that tx has staged.
func (s *Service) write(tx *tx) {
	tx.stageEvents()
	if len(tx.muts) == 0 {
		tx.l.recordEvents(tx)
		s.answer(tx.done, nil)
		return
	}
	l := tx.l
	l.flight = tx
	s.opts.Store.Propose(Fence{Key: rowKey(rowFence), Value: l.fence}, tx.muts, func(err error) {
		s.complete(func() { s.written(tx, err) })
	})
	s.settle()
}

// written applies a durable tx to memory (meta.M2). After a failed write it stops leading, so that
// the next take-over reloads the state.
func (s *Service) written(tx *tx, err error) {
	if err != nil && !errors.Is(err, ErrNotWritten) {
		err = fmt.Errorf("%w: %w", errOutcomeUnknown, err)
	}
	if s.parked == tx {
		s.answerParked(err)
	}
	l := tx.l
	if s.lead != l {
		return // stopLeading has answered or parked the command
	}
	l.flight = nil
	if err != nil {
		s.log.Warn("a write of the control plane failed", "err", err)
		s.answer(tx.done, err)
		s.stopLeading("a write failed")
		return
	}
	for _, apply := range tx.apply {
		apply(l.state)
	}
	l.recordEvents(tx)
	l.dirty = true
	l.access.written(tx)
	s.answer(tx.done, nil)
	s.pump(s.opts.Now())
}

// tx stages rows of one atomic write.
type tx struct {
	l     *leading
	now   time.Time
	done  func(error)
	muts  []mutation.Mutation
	index map[string]int // position in muts by row name: a batch has at most one mutation per key
	apply []func(*state)

	by     string // who has asked for it, "" = the cluster itself
	events []admin.Event
	linkTx *links.Tx // see links

	joined int // further commands that share the write
}

// state returns the durable state, without the rows that tx has staged.
func (tx *tx) state() *state { return tx.l.state }

func put(name string, value []byte) mutation.Mutation {
	return mutation.Mutation{Op: mutation.OpPut, Key: rowKey(name), Value: value}
}

func (tx *tx) stage(name string, m mutation.Mutation, apply func(*state)) {
	if i, ok := tx.index[name]; ok {
		tx.muts[i], tx.apply[i] = m, apply
		return
	}
	tx.index[name] = len(tx.muts)
	tx.muts, tx.apply = append(tx.muts, m), append(tx.apply, apply)
}

func (tx *tx) putTable(t *metaapi.Table) {
	tx.stage(tableRow(t.ID), put(tableRow(t.ID), encodeRow(t)), func(st *state) {
		st.tables[t.ID] = t
		tx.l.tables++
		tx.l.parts.changed()
	})
}

func (tx *tx) putPartition(p *partition) {
	tx.stage(partitionRow(p.ID), put(partitionRow(p.ID), encodeRow(p)), func(st *state) {
		st.partitions[p.ID] = p
		tx.l.parts.agenda.add(p.ID)
		tx.l.parts.changed()
	})
}

func (tx *tx) putNode(n *node) {
	tx.stage(nodeRow(n.ID), put(nodeRow(n.ID), encodeRow(n)), func(st *state) {
		st.nodes[n.ID] = n
		tx.l.parts.rows++
	})
}

func (tx *tx) putSettings(v settings) {
	tx.stage(rowSettings, put(rowSettings, encodeRow(v)), func(st *state) { st.settings = v })
}

func (tx *tx) putSequences(m map[keys.NodeID]uint64) {
	tx.stage(rowSequences, put(rowSequences, encodeRow(m)), func(st *state) { st.sequences = m })
}

func (tx *tx) putJob(j *job.Job) {
	tx.stage(jobRow(j.ID), put(jobRow(j.ID), encodeRow(j)), func(st *state) { st.jobs[j.ID] = j })
}

func (tx *tx) delete(name string, apply func(*state)) {
	tx.stage(name, mutation.Mutation{Op: mutation.OpDelete, Key: rowKey(name)}, apply)
}

// setOperator replaces the operator in a staged copy of a partition, and drops the old operator's
// joining member.
func (p *partition) setOperator(op *placement.Operator, now time.Time) {
	p.Operator = op
	p.Joining = nil
	p.Since = 0
	if op != nil {
		p.Since = now.Unix()
	}
}

// jobStore writes the rows of jobs.
type jobStore struct{ s *Service }

func (js jobStore) PutJob(j *job.Job, done func(error)) {
	js.s.mu.Lock()
	js.s.queue(js.s.opts.Now(), &command{run: func(tx *tx) { tx.putJob(j) }, done: done, job: j})
	js.s.unlock()
}

func (js jobStore) DeleteJob(id string, done func(error)) {
	js.s.mu.Lock()
	js.s.do(js.s.opts.Now(), func(tx *tx) {
		tx.delete(jobRow(id), func(st *state) { delete(st.jobs, id) })
	}, done)
	js.s.unlock()
}
