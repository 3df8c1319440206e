package metagroup

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/basics/damagelog"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// Caller makes control calls to other nodes; a *transport.Transport is one.
type Caller interface {
	Call(ctx context.Context, addr string, path string, req, resp any) error
}

// Group is the replica of the control plane's group on this node; a *replica.Group is one.
type Group interface {
	ID() keys.ReplicaID
	Status() replica.Status
	Admit()
	AddLearner(m replica.Member, confIndex uint64) error
	Promote(member, confIndex uint64) error
	RemoveMember(member, confIndex uint64) error
}

// Host makes and removes it; HostOf makes one of a *replica.Host.
type Host interface {
	// Find returns the replica, nil if there is none that opened.
	Find() Group
	// Failed returns a replica that is on disk and could not be opened, with the reason.
	Failed() (id keys.ReplicaID, why string, ok bool)
	Create(spec replica.Spec) error
	Remove(id keys.ReplicaID) error
}

// HostOf is a *replica.Host as a Host.
type HostOf struct{ *replica.Host }

// Find implements Host.
func (h HostOf) Find() Group {
	if g := h.Group(Partition); g != nil {
		return g
	}
	return nil
}

// Failed implements Host.
func (h HostOf) Failed() (keys.ReplicaID, string, bool) {
	for id, why := range h.Host.Failed() {
		if id.Partition == Partition {
			return id, why, true
		}
	}
	return keys.ReplicaID{}, "", false
}

// Peer is another member, as the configuration names it.
type Peer struct {
	Node       keys.NodeID
	Addr       string // node-to-node
	ClientAddr string // of its meta listener
}

// MemberOptions configure a Member. Zero values take the default named behind the field; what has none is required, but Peers.
type MemberOptions struct {
	Cluster     string
	Self        keys.NodeID
	Peers       []Peer // the others
	Campaign    bool   // of the members of a new group, this one stands for election at once
	Host        Host
	Caller      Caller
	Files       Files
	Incarnation string
	// StartSequence is that of the log store when it was opened, LogSequence the present one.
	StartSequence uint64
	LogSequence   func() uint64

	// These are optional. Online membership changes need the last three.
	ClusterID            uint8  // members with another one are refused
	PeerAddr, ClientAddr string // of this member
	Reconfigurer         Reconfigurer

	// Damage, if set, is reported to the other members.
	Damage *damagelog.Log
	// Place is reported likewise.
	Place spread.Place
	// Condition, if set, is reported likewise.
	Condition func() spread.Condition

	// Both or neither: the member copies the cluster version from AppliedVersion to VersionFile.
	VersionFile    VersionFile
	AppliedVersion func() (metaapi.ClusterVersion, error)

	Patience    time.Duration // so long after the start all members are waited for where a majority would do: 500ms
	NodeTimeout time.Duration // a member not heard for this long may be replaced: 5s
	CallTimeout time.Duration // 1s
	KeepEvery   time.Duration // how often what was heard is written down: 2s
	AskInTurn   bool          // ask the others one after the other, on the goroutine that steps: for simulations

	Now    func() time.Time // time.Now
	Rand   io.Reader        // of member numbers
	Logger *slog.Logger     // discards
}

func (o *MemberOptions) setDefaults() {
	o.Patience = cmp.Or(o.Patience, 500*time.Millisecond)
	o.NodeTimeout = cmp.Or(o.NodeTimeout, 5*time.Second)
	o.CallTimeout = cmp.Or(o.CallTimeout, time.Second)
	o.KeepEvery = cmp.Or(o.KeepEvery, 2*time.Second)
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}

// Member keeps this node's membership in the control plane's group: it lets the replica take part once the other members have said that
// its disk is the right one, makes it when the group is new, and joins anew when the disk was lost. It is safe for concurrent use; Step is
// for one goroutine. See DESIGN.md.
type Member struct {
	opts  MemberOptions
	log   *slog.Logger
	start time.Time

	stepping  sync.Mutex // held by Step and Rebuild; guards the fields down to the blank line
	number    uint64     // to join under, 0 = none was drawn
	answers   map[keys.NodeID]*metaapi.RollCallReply
	unsettled bool   // a member was missing at the last step, or is joining or leaving
	abandoned string // why the replica was stopped for its history, "" if it was not

	logs sync.Map // member number -> its *memberlog.Summary, as last heard

	// writing is held while the roll is written. It is taken before mu, which requests for routes
	// need, and which therefore must not wait for the disk.
	writing sync.Mutex

	mu        sync.Mutex // guards what follows
	roll      *roll
	kept      time.Time // when the roll was written last
	stale     bool      // the roll in memory is newer than its file
	heard     map[uint64]time.Time
	nodes     map[keys.NodeID]time.Time // when confirmed members were heard
	confirmed bool
	sequence  uint64 // of the log store when the replica's life began: at the start, or when it was made
	waits     string

	configured, learned map[keys.NodeID]metaapi.NodeAddr // from meta.members, and from other members
	versions            map[keys.NodeID]metaapi.Versions // of the other members, as last heard
	damage              map[keys.NodeID]damagelog.Report // likewise
	places              map[keys.NodeID]spread.Member    // likewise
	serving             keys.NodeID                      // the leader at the last roll call, 0 = none answered
	retired             bool                             // an operator has removed this node from the control plane
	rebuilder           bool                             // Rebuild has run here, or is running
}

// NewMember returns a member that takes part in nothing before its first Step.
func NewMember(opts MemberOptions) (*Member, error) {
	opts.setDefaults()
	r, err := readRoll(opts.Files)
	if err != nil {
		return nil, err
	}
	m := &Member{
		opts: opts, log: opts.Logger, start: opts.Now(), roll: r, heard: map[uint64]time.Time{}, nodes: map[keys.NodeID]time.Time{},
		sequence: opts.StartSequence, waits: "the other members have not been contacted yet", learned: map[keys.NodeID]metaapi.NodeAddr{},
		versions: map[keys.NodeID]metaapi.Versions{}, damage: map[keys.NodeID]damagelog.Report{}, places: map[keys.NodeID]spread.Member{},
	}
	m.places[opts.Self] = spread.Member{Place: opts.Place}
	m.SetPeers(opts.Peers)
	return m, nil
}

// Ready says why this member does not take part in the group yet; nil when it does, or was removed.
func (m *Member) Ready() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.confirmed || m.retired {
		return nil
	}
	return fmt.Errorf("this member of the control plane is waiting: %s", m.waits)
}

// Alive says whether a member on another node was heard lately, and takes part.
func (m *Member) Alive(node keys.NodeID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.alive(node)
}

func (m *Member) alive(node keys.NodeID) bool {
	at, ok := m.nodes[node]
	return ok && m.opts.Now().Sub(at) < m.opts.NodeTimeout
}

const (
	callInterval = time.Second
	waitInterval = 100 * time.Millisecond // until it is confirmed, and while the group is unsettled
)

// Run steps until ctx ends.
func (m *Member) Run(ctx context.Context) error {
	for {
		pause := waitInterval
		if m.Step(ctx) && !m.unsettled {
			pause = callInterval
		}
		if wake.Pause(ctx, pause) != nil {
			return nil
		}
	}
}

// Step asks the others once and does what follows. It says whether this member is Ready.
func (m *Member) Step(ctx context.Context) bool {
	m.stepping.Lock()
	defer m.stepping.Unlock()
	self, st, broken := m.describe()
	answers, refusals := m.ask(ctx, self, m.contacts(m.newestView(m.answers)))
	if apart := m.compare(self, st, answers); len(apart) > 0 {
		refusals = append(refusals, fmt.Sprintf("nodes %v have another history, because a majority was started from old disks: start all members", apart))
	}
	m.answers = answers
	v := m.newestView(answers)
	m.unsettled = self.Confirmed && (len(absent(without(v.voters(), self.Node), answers, true)) > 0 ||
		len(v.voters()) < len(v.members) || slices.ContainsFunc(v.nodes(), v.removes))
	if retired := m.absorb(self, st.ConfIndex, v); retired {
		return true
	}
	if self.Confirmed {
		m.storeVersion()
		m.tend()
		return m.Ready() == nil
	}
	verdict, why := judge(self, st.ConfIndex, v, m.contacts(v), answers, m.opts.Now().Sub(m.start) < m.opts.Patience)
	if broken = cmp.Or(m.abandoned, broken); broken != "" {
		verdict, why = rulingJoin, broken
	}
	m.obey(ctx, verdict, strings.Join(append([]string{why}, refusals...), "; "), self, v)
	return m.Ready() == nil
}

// Damage returns what this member and the live others have found on their disks. The caller owns the map.
func (m *Member) Damage() map[keys.NodeID]damagelog.Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := maps.Clone(m.damage)
	maps.DeleteFunc(all, func(node keys.NodeID, _ damagelog.Report) bool { return !m.alive(node) })
	all[m.opts.Self] = m.opts.Damage.Report()
	return all
}

// Place returns what a member, also this one, has last said about its site.
func (m *Member) Place(node keys.NodeID) spread.Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.places[node]
}

// absorb takes addresses, the leader and this member's own removal from the last answers.
func (m *Member) absorb(self *metaapi.RollCall, confIndex uint64, v view) (retired bool) {
	own := spread.Member{Place: m.opts.Place}
	if m.opts.Condition != nil {
		own.Condition = m.opts.Condition()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, node := range without(v.voters(), self.Node) {
		if m.answers[node] == nil {
			own.Unheard = append(own.Unheard, uint32(node))
		}
	}
	m.serving, m.places[self.Node] = 0, own
	for _, node := range slices.Sorted(maps.Keys(m.answers)) {
		a := m.answers[node]
		m.learn(a.Addrs)
		m.versions[node] = a.Versions
		m.damage[node] = a.Damage
		m.places[node] = a.Place
		if a.Serving {
			m.serving = node
		}
		if m.confirmed && (a.Epoch == self.Epoch || confIndex == 0) && removed(self, confIndex, a) {
			m.confirmed = false
			m.sequence = self.LogSequence
			m.waits = "it was removed from the group"
		}
		// Configuration indexes of different epochs are not comparable, so only the leader's list counts.
		if m.confirmed && a.Epoch > self.Epoch && removed(self, 0, a) {
			m.confirmed = false
			m.sequence = self.LogSequence
			m.waits = "the control plane was rebuilt"
		}
	}
	retired = !m.confirmed && v.removes(self.Node) && !slices.Contains(v.nodes(), self.Node)
	if retired && !m.retired {
		m.log.Warn("this node was removed from the control plane: stop it, or remove meta from node.roles")
	}
	m.retired = retired
	return retired
}

// describe is this member in its own words. broken is why its replica does not run, "" where it does or there is none.
func (m *Member) describe() (self *metaapi.RollCall, st replica.Status, broken string) {
	m.mu.Lock()
	self = &metaapi.RollCall{
		ClusterName: m.opts.Cluster, Node: m.opts.Self, Member: uint64(m.opts.Self), Incarnation: m.opts.Incarnation,
		LogSequence: m.sequence, Confirmed: m.confirmed, ClusterID: m.opts.ClusterID, Addr: m.ownAddr(), Versions: m.ownVersions(),
	}
	m.mu.Unlock()
	g := m.opts.Host.Find()
	if g == nil {
		id, why, ok := m.opts.Host.Failed()
		if ok {
			self.Member = id.Member
			self.Formed = true
			broken = "its replica does not open: " + why
		}
		return self, st, broken
	}
	st = g.Status()
	self.Member = g.ID().Member
	self.Formed = true
	self.Epoch = st.Epoch
	self.Log = summarize(g, st, self.Confirmed)
	if st.Quarantined != "" {
		m.mu.Lock()
		m.confirmed, self.Confirmed = false, false
		m.mu.Unlock()
		why, _, _ := strings.Cut(st.Quarantined, "\n") // without the stack
		return self, st, "its replica is quarantined: " + why
	}
	if self.Confirmed {
		self.LogSequence = m.opts.LogSequence()
	}
	return self, st, ""
}

// ask calls the nodes at once. It returns their answers, and the reasons of those that refused.
func (m *Member) ask(ctx context.Context, self *metaapi.RollCall, nodes []keys.NodeID) (map[keys.NodeID]*metaapi.RollCallReply, []string) {
	ctx, cancel := context.WithTimeout(ctx, m.opts.CallTimeout)
	defer cancel()
	var mu sync.Mutex // guards answers and refusals
	var refusals []string
	answers := map[keys.NodeID]*metaapi.RollCallReply{}
	call := func(p metaapi.NodeAddr) {
		reply, err := endpoint.RollCall.Call(ctx, m.opts.Caller, p.PeerAddr, self)
		if err != nil {
			m.log.Debug("member of the control plane does not answer", "node", p.Node, "addr", p.PeerAddr, "error", err)
			return
		}
		mu.Lock()
		defer mu.Unlock()
		switch {
		case reply.Refused != "":
			refusals = append(refusals, reply.Refused)
		case reply.Node != p.Node:
			refusals = append(refusals, fmt.Sprintf("%s is node %d, not node %d: correct meta.members", p.PeerAddr, reply.Node, p.Node))
		default:
			answers[p.Node] = reply
		}
	}
	var wg sync.WaitGroup
	for _, p := range m.addrs(nodes) {
		if p.PeerAddr == "" {
			continue
		}
		if m.opts.AskInTurn {
			call(p)
		} else {
			wg.Go(func() { call(p) })
		}
	}
	wg.Wait()
	slices.Sort(refusals)
	return answers, refusals
}

// RollCall answers another member. The answer is about what was known before the call; what the call says is remembered.
func (m *Member) RollCall(_ context.Context, q *metaapi.RollCall) (*metaapi.RollCallReply, error) {
	if q.ClusterName != m.opts.Cluster {
		return nil, fmt.Errorf("this is cluster %q, node %d is configured for %q", m.opts.Cluster, q.Node, q.ClusterName)
	}
	if own := m.opts.ClusterID; own != 0 && q.ClusterID != 0 && own != q.ClusterID {
		why := fmt.Sprintf("node %d has cluster.id %d, node %d has %d: correct the wrong one", m.opts.Self, own, q.Node, q.ClusterID)
		return &metaapi.RollCallReply{Refused: why}, nil
	}
	v, _ := m.localView() // a broken replica still answers for its roll
	reply := &metaapi.RollCallReply{
		Node: m.opts.Self, Member: uint64(m.opts.Self), Configured: v.configured, Roster: v.roster, Addrs: m.addrs(v.nodes()),
		Versions: m.ownVersions(), Damage: m.opts.Damage.Report(), Place: m.Place(m.opts.Self),
	}
	m.noteLog(q.Member, q.Formed, q.Log)
	if g := m.opts.Host.Find(); g != nil {
		active := m.Ready() == nil
		st := g.Status()
		reply.Log = summarize(g, st, active)
		reply.Member = g.ID().Member
		reply.Formed = true
		reply.ConfIndex = st.ConfIndex
		reply.Serving = st.Serving
		reply.Epoch = st.Epoch
		for _, member := range st.Members {
			reply.Members = append(reply.Members, metaapi.Member(member))
			if member.Number == st.Leader {
				reply.Leader = member.Node
			}
		}
	}
	mayWrite := m.lockRoll(q)
	if mayWrite {
		defer m.writing.Unlock()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.rebuilder && !reply.Formed { // callers would take it for a new member, and found an empty cluster
		return &metaapi.RollCallReply{Refused: fmt.Sprintf("node %d is rebuilding the control plane", m.opts.Self)}, nil
	}
	reply.Complete, reply.Confirmed = m.roll.Complete, m.confirmed
	if q.Addr.PeerAddr != "" && (q.Confirmed || !m.alive(q.Node)) { // a duplicate node.id must not displace a live member
		m.learned[q.Node] = q.Addr
	}
	if known, ok := m.roll.Members[q.Member]; ok {
		reply.Known = &known
	}
	if q.Confirmed && !estranged(q, reply) {
		m.heard[q.Member], m.nodes[q.Node] = m.opts.Now(), m.opts.Now()
		m.versions[q.Node] = q.Versions
	}
	return reply, m.remember(q, mayWrite)
}

// lockRoll reports whether it has locked writing. Only a call that must be durable waits for that.
func (m *Member) lockRoll(q *metaapi.RollCall) bool {
	m.mu.Lock()
	_, urgent := m.roll.with(q)
	m.mu.Unlock()
	if !urgent {
		return m.writing.TryLock()
	}
	m.writing.Lock()
	return true
}

// remember takes a call into the roll; the caller holds mu, which is released during a write. A number
// that is new is on disk before it is answered: from then on its member may take part.
func (m *Member) remember(q *metaapi.RollCall, mayWrite bool) error {
	next, urgent := m.roll.with(q)
	if next == m.roll && !m.stale {
		return nil
	}
	if !urgent {
		m.roll, m.stale = next, true
		if !mayWrite || m.opts.Now().Sub(m.kept) < m.opts.KeepEvery {
			return nil
		}
	}
	before := m.roll
	m.mu.Unlock()
	err := next.write(m.opts.Files)
	m.mu.Lock()
	if err != nil {
		return fmt.Errorf("write the control plane's roll: %w", err)
	}
	m.kept, m.stale = m.opts.Now(), m.roll != before
	m.roll, _ = m.roll.with(q)
	return nil
}

// obey carries a ruling out.
func (m *Member) obey(ctx context.Context, verdict ruling, why string, self *metaapi.RollCall, v view) {
	switch verdict {
	case rulingWait:
		m.wait(why)
	case rulingConfirm:
		m.admit()
		m.log.Info("this member of the control plane is active", "member", self.Member)
	case rulingForm:
		if err := m.form(v.configured); err != nil {
			m.wait(err.Error())
		}
	case rulingJoin:
		if err := m.join(ctx, why, self); err != nil {
			why = fmt.Sprintf("%s; it must rejoin as a new member: %v", why, err)
		}
		m.wait(why)
	}
}

func (m *Member) wait(why string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.waits != why {
		m.log.Info("this member of the control plane is waiting", "reason", why)
	}
	m.waits = why
}

// form makes the replica of a new group. It waits at its gate: the others must have heard of it before it promises anything.
func (m *Member) form(nodes []keys.NodeID) error {
	var members []replica.Member
	for _, node := range nodes {
		members = append(members, replica.Member{Number: uint64(node), Node: node})
	}
	return m.make(replica.Spec{
		ID:      keys.ReplicaID{Partition: Partition, Member: uint64(m.opts.Self)},
		Initial: members, Table: json.RawMessage("{}"), Campaign: m.opts.Campaign, Gated: true,
	}, true)
}

// make writes the roll, then the replica.
func (m *Member) make(spec replica.Spec, complete bool) error {
	m.writing.Lock()
	m.mu.Lock()
	next := &roll{Version: rollVersion, Complete: complete, Members: m.roll.Members}
	m.mu.Unlock()
	err := next.write(m.opts.Files)
	m.mu.Lock()
	next.Members = m.roll.Members
	m.roll, m.sequence = next, m.opts.LogSequence()
	m.mu.Unlock()
	m.writing.Unlock()
	if err == nil {
		err = m.opts.Host.Create(spec)
	}
	if err != nil {
		return fmt.Errorf("create the replica of the control plane: %w", err)
	}
	m.abandoned = ""
	m.log.Info("replica of the control plane created", "replica", spec.ID.String(), "new_group", complete)
	return nil
}

// join has the leader make this node a member under a new number; then what is on the disk of the old one goes, and an empty replica waits
// to be fed.
func (m *Member) join(ctx context.Context, why string, self *metaapi.RollCall) error {
	leader, ok := m.Leader(0)
	if !ok {
		return errors.New("no reachable member is the leader: start the members that are down. If a majority of the control plane's disks is permanently lost, run pegasus unsafe rebuild-meta")
	}
	if m.number == 0 {
		number, err := drawNumber(m.opts.Rand)
		if err != nil {
			return err
		}
		m.number = number
	}
	ctx, cancel := context.WithTimeout(ctx, m.opts.CallTimeout)
	defer cancel()
	q := &metaapi.Join{ClusterName: m.opts.Cluster, Node: m.opts.Self, Member: m.number, Why: why, Versions: m.ownVersions()}
	reply, err := endpoint.Join.Call(ctx, m.opts.Caller, leader.PeerAddr, q)
	if err != nil {
		return err
	}
	if !reply.Joined {
		return errors.New(reply.Waits)
	}
	if self.Formed {
		if err := m.opts.Host.Remove(keys.ReplicaID{Partition: Partition, Member: self.Member}); err != nil {
			return err
		}
	}
	spec := replica.Spec{ID: keys.ReplicaID{Partition: Partition, Member: m.number}, Table: json.RawMessage("{}"), Gated: true}
	m.number = 0
	return m.make(spec, false)
}

// Numbers of members that join a running group are drawn at random: nobody has to remember which ones were used. They are above those of a
// new group's members, which are node ids, and small enough for every reader of JSON.
const (
	lowestDrawn  = 1 << 32
	highestDrawn = 1 << 53
)

func drawNumber(rand io.Reader) (uint64, error) {
	var raw [8]byte
	if _, err := io.ReadFull(rand, raw[:]); err != nil {
		return 0, fmt.Errorf("generate a member number: %w", err)
	}
	return lowestDrawn + binary.LittleEndian.Uint64(raw[:])%(highestDrawn-lowestDrawn), nil
}
