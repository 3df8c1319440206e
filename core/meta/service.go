package meta

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
)

// MetaMember is one member of the control plane, as all of them know it from their configuration.
type MetaMember struct {
	Node       keys.NodeID
	ClientAddr string // host:port of the meta listener that clients are told
	PeerAddr   string // host:port of the node-to-node listener
}

// Options of a Service. Store, ClusterName, ClusterID and Members are required; zero values take the default named behind the field.
type Options struct {
	Store       Store
	ClusterName string
	ClusterID   uint8 // 1..127
	Self        keys.NodeID
	Members     []MetaMember

	NodeTimeout    time.Duration // a node not heard for this long is dead: 5s
	RepairDelay    time.Duration // a node dead for this long has its replicas made anew elsewhere: 5min
	LostAfter      time.Duration // a confirmed replica missing from reports for this long is lost: 3s
	SequenceEvery  time.Duration // how often nodes' log sequences are stored: 1s
	PlanEvery      time.Duration // how often new operators are looked for: 1s
	BalanceAfter   time.Duration // how long leaders must have stayed where they are before balance goes on: 10s
	TransferPause  time.Duration // how long leaders are left alone after some were moved for balance: 5s
	TableRest      time.Duration // how long balance leaves a new table alone: 30s
	OperatorExpiry time.Duration // an operator without progress for this long is given up, to be planned anew: 6h
	DropHold       time.Duration // how long a dropped table can be recalled: 7 days

	Replicas      int    // of a new table that does not say: 3
	MaxReplicas   int    // of a table: 5
	MaxPartitions int32  // of a table: 1024
	FullPercent   int    // a node gets no more replicas when one of its disks has less than this available, well before it refuses writes: 10
	RackLabel     string // "rack"
	MaxMoves      int    // replicas moved at once for balance: 4
	MaxTransfers  int    // leaders moved at once for balance: 8
	// By how many leaders, and by how many percent of the average, two nodes may differ before balance moves one: 2, 10.
	LeaderSlack, LeaderSlackPercent int

	// Load configures balancing by load and disk use.
	Load LoadOptions

	// Envs are the keys that the environment of a table may have.
	Envs []EnvRule
	// Jobs are the runners of durable jobs, by kind.
	Jobs map[string]job.Runner
	// JobVersions are the cluster versions that kinds of job need, absent = 1. A leader of an older
	// release would neither continue nor end such a job.
	JobVersions map[string]metaapi.ClusterVersion
	// Split holds the objections of features to a partition split.
	Split SplitChecks
	// MoreCommands answers remote commands of the process that are not meta's own; ok is false for those it does not know. nil = none.
	MoreCommands func(name string, args []string) (text string, ok bool)
	// Redirect returns the address to which a follower sends the client of a connection, given the leader's ClientAddr; 0 = none.
	// It must not block. nil = that address, if it is an IPv4 address.
	Redirect func(c *rpc.Conn, leader string) wire.Address
	// Elsewhere asks the control plane at other addresses where the partitions of its table are. Clients of a table that another cluster has taken
	// over are told so. nil = they are told to try again.
	Elsewhere func(ctx context.Context, metas []string, table string) (*wire.QueryCfgResponse, error)
	// AskPeer asks the control plane at other addresses by which links it has given this cluster up, and by which this one may take writes. nil =
	// nobody ever gives it up.
	AskPeer func(ctx context.Context, metas []string) (PeerWord, error)
	// PeerRefusal says why a remote cluster does not accept this one's credentials, or "". It must not
	// call the service. nil = it does.
	PeerRefusal func(remote string) string
	// Membership supplies the current members and changes them. nil: Members, all of them voters.
	Membership Membership
	// MemberAlive says whether another member of the control plane is heard. nil: by its heartbeats as a data node.
	MemberAlive func(keys.NodeID) bool
	// MemberVersions returns what a member of the control plane, this one included, last reported about
	// the cluster version. nil: all members support and have stored the newest one.
	MemberVersions func(keys.NodeID) (v metaapi.Versions, known bool)
	// Rebuild makes this member's group anew, with these rows, as the first member of a group that the others join. nil = not possible.
	Rebuild func(rows []Row) error
	// Version and Commit describe this build to those who ask.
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
	o.MaxPartitions = cmp.Or(o.MaxPartitions, 1024)
	o.FullPercent = cmp.Or(o.FullPercent, 10)
	o.RackLabel = cmp.Or(o.RackLabel, "rack")
	o.MaxMoves = cmp.Or(o.MaxMoves, 4)
	o.MaxTransfers = cmp.Or(o.MaxTransfers, 8)
	o.LeaderSlack = cmp.Or(o.LeaderSlack, 2)
	o.LeaderSlackPercent = cmp.Or(o.LeaderSlackPercent, 10)
	o.Load.setDefaults()
	if o.Membership == nil {
		o.Membership = fixedMembers(o.Members)
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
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
	opts    Options
	log     *slog.Logger
	start   time.Time
	board   *job.Board
	wake    chan struct{} // capacity 1: there is something for Step to do
	farWake chan struct{} // capacity 1: somebody waits to hear where another cluster has a table

	mu         sync.Mutex                       // guards all below
	noted      map[keys.NodeID]noted            // log sequences that were heard while this member led, also before
	gathered   map[keys.NodeID]gathered         // heartbeats that came while nobody led
	lead       *leading                         // nil while this member does not lead, or has not loaded the state yet
	claim      *claim                           // the take-over under way, nil = none
	parked     *tx                              // the write that was under way when the lease lapsed, nil = none
	trouble    string                           // why a serving group is not led, for people
	far        map[int32]*wire.QueryCfgResponse // where other clusters have tables that they took over, by the id here
	farWaiters []func()                         // clients that ask for such a table before that is known
	scheduled  time.Time                        // when schedules were looked at last
	after      []func()                         // answers to give once the lock is released

	earlyVersion metaapi.ClusterVersion // see noteEarlyNode; guarded by mu

	doneMu      sync.Mutex // guards completions; taken with mu held or not
	completions []func()   // of proposals, to be run with mu held
}

// New returns a service. It leads nothing before the first Step.
func New(opts Options) (*Service, error) {
	if err := opts.validate(); err != nil {
		return nil, err
	}
	opts.setDefaults()
	s := &Service{opts: opts, log: opts.Logger, start: opts.Now(), noted: map[keys.NodeID]noted{}, wake: make(chan struct{}, 1), farWake: make(chan struct{}, 1)}
	s.earlyVersion = metaapi.NewestVersion
	s.board = job.NewBoard(job.Options{Store: jobStore{s}, Runners: opts.Jobs, Wake: s.poke})
	return s, nil
}

// stepInterval is how long Run waits for something to happen before it steps anyway.
const stepInterval = 100 * time.Millisecond

// Run steps the service until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.runSteps(ctx) })
	if s.opts.Elsewhere != nil {
		g.Go(func() error { return s.lookElsewhere(ctx) })
	}
	if s.opts.AskPeer != nil {
		g.Go(func() error { return s.watchPeers(ctx) })
	}
	return g.Wait()
}

func (s *Service) runSteps(ctx context.Context) error {
	tick := time.NewTicker(stepInterval)
	defer tick.Stop()
	for {
		s.Step(s.opts.Now())
		select {
		case <-ctx.Done():
			s.shutdown()
			return nil
		case <-tick.C:
		case <-s.wake:
		}
	}
}

// shutdown answers those who wait.
func (s *Service) shutdown() {
	s.mu.Lock()
	s.stopLeading("stopping")
	s.answerParked(errOutcomeUnknown)
	s.unlock()
}

// Wake returns a channel that has an element when a Step would find something to do: for those who step the service themselves.
func (s *Service) Wake() <-chan struct{} { return s.wake }

// Step does what is due at now: it takes over or gives up leadership, finishes writes, and reconciles. It never blocks for I/O
// beyond what the Store's methods do.
func (s *Service) Step(now time.Time) {
	s.mu.Lock()
	s.settle()
	s.follow(now)
	if l := s.lead; l != nil {
		l.reconcile(now)
		s.pump(now)
	}
	leads := s.lead != nil
	s.unlock()
	if leads {
		s.runSchedules(now)
		s.board.Step(now)
	}
}

// unlock releases mu and gives the answers that have collected. Answers may call the service again.
func (s *Service) unlock() {
	after := s.after
	s.after = nil
	s.mu.Unlock()
	for _, f := range after {
		f()
	}
}

// complete hands the outcome of a proposal over to the next holder of the lock.
func (s *Service) complete(f func()) {
	s.doneMu.Lock()
	s.completions = append(s.completions, f)
	s.doneMu.Unlock()
	s.poke()
}

// poke asks for a Step.
func (s *Service) poke() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// settle runs the outcomes of proposals.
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

// leader returns the meta member that leads, nil when it is not known.
func (s *Service) leader() *MetaMember {
	if m, ok := s.opts.Membership.Leader(s.opts.Store.Status().Leader); ok {
		return &m
	}
	return nil
}
