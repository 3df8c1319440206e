package meta

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/damagelog"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// MetaMember is one member of the control plane, as configured.
type MetaMember struct {
	Node       keys.NodeID
	ClientAddr string // advertised host:port of the meta listener
	PeerAddr   string // host:port of the node-to-node listener
}

// Options configure a Service. Store, ClusterName, ClusterID and Members are required. A zero field
// takes the default at the end of its comment.
type Options struct {
	Store       Store
	ClusterName string
	ClusterID   uint8 // 1..127
	Self        keys.NodeID
	Members     []MetaMember

	NodeTimeout    time.Duration // silence after which a node is dead: 5s
	RepairDelay    time.Duration // time after which a dead node's replicas are rebuilt elsewhere: 5min
	LostAfter      time.Duration // time after which an unreported, confirmed replica is lost: 3s
	SequenceEvery  time.Duration // how often nodes' log sequences are stored: 1s
	PlanEvery      time.Duration // how often new operators are planned: 1s
	BalanceAfter   time.Duration // how long leaders must be stable before balancing resumes: 10s
	TransferPause  time.Duration // pause between rounds of leader transfers for balance: 5s
	TableRest      time.Duration // how long a new table is exempt from balancing: 30s
	OperatorExpiry time.Duration // time without progress after which an operator is aborted and replanned: 6h
	DropHold       time.Duration // how long a dropped table can be recalled: 7 days
	CompareEvery   time.Duration // how often replicas are expected to be compared: never

	Replicas      int    // default replica count of a table: 3
	MaxReplicas   int    // per table: 5
	MaxPartitions int32  // per table: 4096
	FullPercent   int    // free share of a disk below which its node gets no new replicas, well before it refuses writes: 10
	RackLabel     string // "rack"
	MaxMoves      int    // replicas moved at once for balance: 4
	MaxTransfers  int    // leaders moved at once for balance: 8
	// The difference between two nodes' leader counts that balancing tolerates, in leaders and in
	// percent of the average: 2 and 10.
	LeaderSlack, LeaderSlackPercent int

	// Sleep, if set, lets a leader wait for a lease that has just lapsed. Without it the leader starts over at once.
	Sleep func(time.Duration)

	// Load configures balancing by load and disk use.
	Load LoadOptions

	// Envs are the allowed table settings.
	Envs []EnvRule
	// Jobs are the runners of durable jobs, by kind.
	Jobs map[string]job.Runner
	// SettingChecks may be nil.
	SettingChecks SettingChecks
	// JobVersions are the cluster versions that kinds of job need, absent = 1. A leader of an older
	// release would neither continue nor end such a job.
	JobVersions map[string]metaapi.ClusterVersion
	// Split has the features' preconditions for a partition split.
	Split SplitChecks
	// MoreCommands handles the process's other remote commands; ok is false for an unknown one. It
	// may be nil.
	MoreCommands func(name string, args []string) (text string, ok bool)
	// Redirect returns the address to which a follower sends the client of a connection, given the
	// leader's ClientAddr; 0 = none. It must not block. nil = that address, if it is an IPv4 address.
	Redirect func(c *rpc.Conn, leader string) wire.Address
	// Elsewhere fetches a table's routing from the remote control plane at metas, to redirect clients
	// after that cluster has taken the table over. nil = clients are told to retry.
	Elsewhere func(ctx context.Context, metas []string, table string) (*wire.QueryCfgResponse, error)
	// AskPeer asks the remote control plane at metas on which links it has fenced this cluster off,
	// and on which it grants write leases. nil = this cluster is never fenced off.
	AskPeer func(ctx context.Context, metas []string) (PeerWord, error)
	// AskWitness sends a query to the witness that config describes. nil = no witness answers.
	AskWitness func(ctx context.Context, config json.RawMessage, q *admin.WitnessQuery) (admin.WitnessAnswer, error)
	// PeerRefusal returns why a remote cluster rejects this one's credentials, or "". It must not
	// call the service. nil = no rejections.
	PeerRefusal func(remote string) string
	// PeerControl returns a client of the remote control plane at metas. nil = no peer's links are listed.
	PeerControl func(metas []string, timeout time.Duration) (*admin.HTTP, error)
	// PeerResolved returns linkrole.PeerLinks.Resolved for one of that cluster's links. PeerControl needs it.
	PeerResolved func(ctx context.Context, metas []string, k *admin.Link) (int64, error)
	// Pairs expands a pair into links and feeds. A pair needs it, and PeerControl.
	Pairs pairing.Expander
	// Membership supplies the current members and changes them. nil: Members, all of them voters.
	Membership Membership
	// MemberAlive reports whether another control-plane member is alive. nil: decided by its
	// heartbeats as a data node.
	MemberAlive func(keys.NodeID) bool
	// MemberVersions returns what a member of the control plane, this one included, last reported about
	// the cluster version. nil: all members support and have stored the newest one.
	MemberVersions func(keys.NodeID) (v metaapi.Versions, known bool)
	// MemberDamage, if set, returns a new map of what the members have found on their disks.
	MemberDamage func() map[keys.NodeID]damagelog.Report
	// MemberPlace, if set, returns what a member has last reported about its site.
	MemberPlace func(keys.NodeID) spread.Member
	// HandOver transfers the leadership to another member. nil = it stays at the end of a cut.
	HandOver func(to keys.NodeID) error
	// Rebuild recreates the control plane's raft group from rows, with this member as the first one,
	// which the others join. nil = not supported.
	Rebuild func(rows []Row) error
	// Version and Commit identify this build in server-info.
	Version, Commit string

	Logger *slog.Logger
	Now    func() time.Time // time.Now
	Rand   io.Reader        // crypto/rand
}

func (o *Options) setDefaults() {
	o.NodeTimeout = cmp.Or(o.NodeTimeout, 5*time.Second)
	o.RepairDelay = cmp.Or(o.RepairDelay, 5*time.Minute)
	o.LostAfter = cmp.Or(o.LostAfter, 3*time.Second)
	o.SequenceEvery = cmp.Or(o.SequenceEvery, time.Second)
	o.PlanEvery = cmp.Or(o.PlanEvery, time.Second)
	o.BalanceAfter = cmp.Or(o.BalanceAfter, 10*time.Second)
	o.TransferPause = cmp.Or(o.TransferPause, 5*time.Second)
	o.TableRest = cmp.Or(o.TableRest, 30*time.Second)
	o.OperatorExpiry = cmp.Or(o.OperatorExpiry, 6*time.Hour)
	o.DropHold = cmp.Or(o.DropHold, 7*24*time.Hour)
	o.Replicas = cmp.Or(o.Replicas, 3)
	o.MaxReplicas = cmp.Or(o.MaxReplicas, 5)
	o.MaxPartitions = cmp.Or(o.MaxPartitions, admin.MaxPartitions)
	o.FullPercent = cmp.Or(o.FullPercent, 10)
	o.RackLabel = cmp.Or(o.RackLabel, spread.RackLabel)
	o.MaxMoves = cmp.Or(o.MaxMoves, 4)
	o.MaxTransfers = cmp.Or(o.MaxTransfers, 8)
	o.LeaderSlack = cmp.Or(o.LeaderSlack, 2)
	o.LeaderSlackPercent = cmp.Or(o.LeaderSlackPercent, 10)
	o.Load.setDefaults()
	if o.Membership == nil {
		o.Membership = fixedMembers(o.Members)
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Rand == nil {
		o.Rand = rand.Reader
	}
}

func (o *Options) validate() error {
	var errs []error
	if o.Store == nil {
		errs = append(errs, errors.New("option Store is required"))
	}
	if o.ClusterName == "" {
		errs = append(errs, errors.New("option ClusterName is required"))
	}
	if o.ClusterID < 1 || o.ClusterID > 127 {
		errs = append(errs, errors.New("option ClusterID must be from 1 to 127"))
	}
	if len(o.Members) == 0 {
		errs = append(errs, errors.New("option Members are required"))
	}
	return errors.Join(errs...)
}

// Service is one member of the control plane. Its methods are safe for concurrent use.
type Service struct {
	opts  Options
	log   *slog.Logger
	start time.Time
	board *job.Board
	wake  chan struct{} // capacity 1: Step has work

	links     *links.Service
	redirects *links.Redirects
	backups   *backupRecords
	jobs      *jobAPI
	scheduler *scheduler
	rebuild   *rebuildSource

	// changingMembers makes the check of a membership change and its record one step. It is taken before mu.
	changingMembers sync.Mutex

	// trouble is a string that says why the take-over failed. Answers read it without mu.
	trouble atomic.Value

	mu     sync.Mutex            // guards all below
	noted  map[keys.NodeID]noted // log sequences received in this or an earlier leadership
	lead   *leading              // nil while this member does not lead, or has not loaded the state yet
	claim  *claim                // the take-over in progress, or nil
	served time.Time             // when this member was last seen to have its lease
	parked *tx                   // the write that was in flight when the lease lapsed, or nil
	after  []func()              // callbacks to run after mu is released

	earlyVersion metaapi.ClusterVersion // see noteEarlyNode; guarded by mu

	doneMu      sync.Mutex // guards completions; may be locked with or without mu
	completions []func()   // results of proposals, to be run under mu
}

// New returns a service, which cannot lead before the first Step.
func New(opts Options) (*Service, error) {
	if err := opts.validate(); err != nil {
		return nil, err
	}
	opts.setDefaults()
	s := &Service{opts: opts, log: opts.Logger, start: opts.Now(), noted: map[keys.NodeID]noted{}, wake: make(chan struct{}, 1)}
	s.earlyVersion = metaapi.NewestVersion
	s.links = newLinkService(&s.opts, linkHost{s})
	s.redirects = links.NewRedirects(opts.Elsewhere, s.links.Host.Locked, func(f ...func()) { s.after = append(s.after, f...) }, s.log)
	s.board = job.NewBoard(job.Options{Store: jobStore{s}, Runners: opts.Jobs, Wake: s.poke})
	s.backups = &backupRecords{update: s.updateSettings, read: func(f func(*settings)) {
		s.view(func(l *leading) outcome { f(&l.state.settings); return done })
	}}
	s.jobs = &jobAPI{
		board: s.board, opts: &s.opts,
		allow: func(kind string) outcome { return s.view(func(l *leading) outcome { return l.allowJob(kind) }) },
		leads: func() outcome { return s.view(func(*leading) outcome { return done }) },
	}
	s.scheduler = &scheduler{
		board: s.board, log: s.log, attribute: s.jobs.Attribute,
		read: func(f func(map[string]*job.Schedule)) {
			s.locked(func() {
				if s.lead != nil {
					f(s.lead.state.schedules)
				}
			})
		},
		submit: func(now time.Time, run func(*tx)) { s.locked(func() { s.do(now, run, nil) }) },
	}
	s.rebuild = &rebuildSource{opts: &s.opts, leader: s.Leader, locked: s.locked}
	return s, nil
}

// stepInterval is the longest time between two steps of Run.
const stepInterval = 100 * time.Millisecond

// Run steps the service until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.runSteps(ctx) })
	if s.opts.Elsewhere != nil {
		g.Go(func() error { return s.redirects.Run(ctx) })
	}
	if s.opts.AskPeer != nil {
		g.Go(func() error { return s.links.PollPeers(ctx) })
	}
	if s.opts.PeerControl != nil {
		g.Go(func() error { return s.links.ListPeerLinks(ctx) })
		g.Go(func() error { return s.links.FollowPair(ctx) })
		g.Go(func() error { return s.links.FollowRemotes(ctx) })
	}
	if s.opts.AskWitness != nil {
		g.Go(func() error { return s.links.ReportToWitnesses(ctx) })
	}
	return g.Wait()
}

func (s *Service) runSteps(ctx context.Context) error {
	step := func() { s.Step(s.opts.Now()) }
	step()
	wake.Every(ctx, stepInterval, s.wake, step)
	s.shutdown()
	return nil
}

// shutdown stops leading and fails all waiting callers.
func (s *Service) shutdown() {
	s.mu.Lock()
	s.stopLeading("stopping")
	s.answerParked(errOutcomeUnknown)
	s.unlock()
}

// Wake returns a channel that signals when Step has work, for callers that do not use Run.
func (s *Service) Wake() <-chan struct{} { return s.wake }

// Step does the work that is due at now: it starts or stops leading, completes writes, and
// reconciles. It does no I/O other than through the Store.
func (s *Service) Step(now time.Time) {
	s.mu.Lock()
	s.settle()
	s.follow(now)
	if l := s.lead; l != nil {
		l.reviewLeadership(now)
		l.reconcile(now)
		s.pump(now)
	}
	leads := s.lead != nil
	s.unlock()
	if leads {
		s.scheduler.runSchedules(now)
		s.board.Step(now)
		s.computeRound()
	}
}

// locked runs f under mu.
func (s *Service) locked(f func()) {
	s.mu.Lock()
	defer s.unlock()
	f()
}

// unlock releases mu and runs the queued callbacks, which may call the service.
func (s *Service) unlock() {
	after := s.after
	s.after = nil
	s.mu.Unlock()
	for _, f := range after {
		f()
	}
}

// complete queues the result of a proposal for the next settle.
func (s *Service) complete(f func()) {
	s.doneMu.Lock()
	s.completions = append(s.completions, f)
	s.doneMu.Unlock()
	s.poke()
}

// poke asks for a Step.
func (s *Service) poke() { wake.Signal(s.wake) }

// settle handles the queued results of proposals. The caller holds mu.
func (s *Service) settle() {
	for {
		s.doneMu.Lock()
		list := s.completions
		s.completions = nil
		s.doneMu.Unlock()
		if len(list) == 0 {
			return
		}
		for _, f := range list {
			f()
		}
	}
}
