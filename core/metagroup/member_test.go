package metagroup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// world is a control plane whose members call each other in process. Raft is played: the configuration is one for all, and whoever is
// named leads.
type world struct {
	t       *testing.T
	now     time.Time
	nodes   map[keys.NodeID]*machine
	leader  keys.NodeID
	members []replica.Member // the configuration, once a leader has changed it
	conf    uint64
	draws   byte
	roster  metaapi.Roster
}

// machine is one node with its disk.
type machine struct {
	w        *world
	id       keys.NodeID
	member   *Member // nil while the process is down
	files    map[string]string
	inc      string
	sequence uint64
	replica  *fakeGroup // on disk, nil = none
	failed   string
	lists    []keys.NodeID // its meta.members; nil = all nodes
	cluster  uint8
	creating func() error // runs before a replica is created; its error fails that
}

type fakeGroup struct {
	m         *machine
	id        keys.ReplicaID
	initial   []replica.Member
	admitted  bool
	broken    string
	epoch     uint64
	rows      []mutation.Mutation
	trail     stream.Trail
	unapplied uint64
	pending   stream.Trail
	accepts   func(uint64, bool, stream.Trail) bool
}

func (g *fakeGroup) ID() keys.ReplicaID { return g.id }
func (g *fakeGroup) Admit()             { g.admitted = true }

func (g *fakeGroup) Status() replica.Status {
	st := replica.Status{ID: g.id, Quarantined: g.broken, Epoch: g.epoch}
	st.Trail, st.Applied, st.Commit = g.trail, g.trail.Index, g.trail.Index+g.unapplied
	st.LastIndex = max(st.Commit, g.pending.Index)
	if len(g.initial) > 0 || g.m.w.isMember(g.id.Member) && g.admitted {
		st.Members, st.ConfIndex = g.initial, 1
	}
	if g.m.w.conf > 0 && g.admitted && g.m.w.isMember(g.id.Member) {
		st.Members, st.ConfIndex = g.m.w.members, g.m.w.conf // fed by the leader
		if l := g.m.w.nodes[g.m.w.leader]; l != nil && l.replica != nil {
			st.Epoch = l.replica.epoch
		}
	}
	st.Serving = g.admitted && g.m.w.leader == g.m.id
	return st
}

func (w *world) isMember(number uint64) bool {
	return slices.ContainsFunc(w.members, func(m replica.Member) bool { return m.Number == number })
}

func (g *fakeGroup) change(conf uint64, fn func([]replica.Member) []replica.Member) error {
	st := g.Status()
	if conf != st.ConfIndex {
		return replica.ErrStaleOrder
	}
	g.m.w.members, g.m.w.conf = fn(slices.Clone(st.Members)), conf+1
	return nil
}

func (g *fakeGroup) AddLearner(m replica.Member, conf uint64) error {
	m.Learner = true
	return g.change(conf, func(list []replica.Member) []replica.Member { return append(list, m) })
}

func (g *fakeGroup) Promote(number, conf uint64) error {
	return g.change(conf, func(list []replica.Member) []replica.Member {
		for i := range list {
			list[i].Learner = list[i].Learner && list[i].Number != number
		}
		return list
	})
}

func (g *fakeGroup) RemoveMember(number, conf uint64) error {
	return g.change(conf, func(list []replica.Member) []replica.Member {
		return slices.DeleteFunc(list, func(m replica.Member) bool { return m.Number == number })
	})
}

func (m *machine) Find() Group {
	if m.replica != nil && m.failed == "" {
		return m.replica
	}
	return nil
}

func (m *machine) Failed() (keys.ReplicaID, string, bool) {
	if m.failed == "" {
		return keys.ReplicaID{}, "", false
	}
	return m.replica.id, m.failed, true
}

func (m *machine) Create(spec replica.Spec) error {
	if m.replica != nil {
		return replica.ErrExists
	}
	if m.creating != nil {
		if err := m.creating(); err != nil {
			return err
		}
	}
	if !spec.Gated {
		m.w.t.Errorf("node %d makes a replica that does not wait", m.id)
	}
	m.sequence++
	m.replica = &fakeGroup{m: m, id: spec.ID, initial: spec.Initial, epoch: spec.Epoch, rows: spec.Rows}
	return nil
}

func (m *machine) Remove(id keys.ReplicaID) error {
	if m.replica != nil && m.replica.id == id {
		m.replica, m.failed = nil, ""
	}
	return nil
}

func (m *machine) Read(name string) ([]byte, error) {
	if text, ok := m.files[name]; ok {
		return []byte(text), nil
	}
	return nil, fs.ErrNotExist
}

func (m *machine) Replace(name string, data []byte) error {
	m.files[name] = string(data)
	return nil
}

// Call makes the world the network.
func (w *world) Call(ctx context.Context, addr, path string, req, resp any) error {
	for _, m := range w.nodes {
		if addr != fmt.Sprint(m.id) || m.member == nil {
			continue
		}
		switch q := req.(type) {
		case *metaapi.RollCall:
			reply, err := m.member.RollCall(ctx, q)
			if err == nil {
				*resp.(*metaapi.RollCallReply) = *reply
			}
			return err
		case *metaapi.Join:
			reply, err := m.member.Join(ctx, q)
			if err == nil {
				*resp.(*metaapi.JoinReply) = *reply
			}
			return err
		}
	}
	return errors.New("connection refused")
}

func newWorld(t *testing.T, size int) *world {
	w := &world{t: t, now: time.Unix(1000, 0), nodes: map[keys.NodeID]*machine{}}
	for i := range size {
		m := &machine{w: w, id: keys.NodeID(i + 1)}
		m.wipe()
		w.nodes[m.id] = m
	}
	return w
}

func (m *machine) wipe() {
	m.w.draws++
	m.files, m.inc, m.sequence, m.replica = map[string]string{}, fmt.Sprintf("disk-%d", m.w.draws), 0, nil
}

func (m *machine) start() {
	m.w.t.Helper()
	var peers []Peer
	for _, o := range m.w.nodes {
		if o.id != m.id && (m.lists == nil || slices.Contains(m.lists, o.id)) {
			peers = append(peers, Peer{Node: o.id, Addr: fmt.Sprint(o.id)})
		}
	}
	slices.SortFunc(peers, func(a, b Peer) int { return int(a.Node) - int(b.Node) })
	if m.replica != nil {
		m.replica.admitted = false
	}
	m.w.draws++
	var err error
	m.member, err = NewMember(MemberOptions{
		Cluster: "c", Self: m.id, Peers: peers, Host: m, Caller: m.w, Files: m, Incarnation: m.inc,
		ClusterID: m.cluster, PeerAddr: fmt.Sprint(m.id), Reconfigurer: m, Place: spread.Place{Site: fmt.Sprint("site", m.id)},
		StartSequence: m.sequence, LogSequence: func() uint64 { return m.sequence },
		Now: func() time.Time { return m.w.now }, Rand: bytes.NewReader(bytes.Repeat([]byte{m.w.draws}, 64)),
	})
	if err != nil {
		m.w.t.Fatal(err)
	}
}

func (m *machine) stop() { m.member = nil }

// run lets every process that is up do n rounds, a second apart.
func (w *world) run(rounds int) {
	for range rounds {
		w.now = w.now.Add(time.Second)
		for _, id := range []keys.NodeID{1, 2, 3, 4, 5} {
			if m := w.nodes[id]; m != nil && m.member != nil {
				m.member.Step(w.t.Context())
				if m.replica != nil {
					m.replica.epoch = m.replica.Status().Epoch // is on its disk
				}
			}
		}
	}
}

func (w *world) startAll() {
	for _, m := range w.nodes {
		m.start()
	}
}

// expect compares which members take part.
func (w *world) expect(what string, want ...keys.NodeID) {
	w.t.Helper()
	var got []keys.NodeID
	for id := keys.NodeID(1); id <= keys.NodeID(len(w.nodes)); id++ {
		if m := w.nodes[id]; m.member != nil && m.member.Ready() == nil {
			if !m.replica.admitted {
				w.t.Errorf("%s: node %d is ready, its replica is not admitted", what, id)
			}
			got = append(got, id)
		} else if m.replica != nil && m.member != nil && m.replica.admitted {
			w.t.Errorf("%s: the replica of node %d takes part, although it says %v", what, id, m.member.Ready())
		}
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("%s: nodes %v take part, want %v", what, got, want)
	}
}

func (w *world) waits(id keys.NodeID, text string) {
	w.t.Helper()
	if err := w.nodes[id].member.Ready(); err == nil || !strings.Contains(err.Error(), text) {
		w.t.Errorf("node %d waits for %q, want %q", id, err, text)
	}
}

func TestFirstStartNeedsAllMembers(t *testing.T) {
	w := newWorld(t, 3)
	w.nodes[1].start()
	w.nodes[2].start()
	w.run(20)
	w.expect("two of three that have nothing")
	w.waits(1, "missing: nodes [3]")
	w.nodes[3].start()
	w.run(3)
	w.expect("all three", 1, 2, 3)
	for id, m := range w.nodes {
		if m.replica.id.Member != uint64(id) || len(m.replica.initial) != 3 || m.replica.initial[0].Node != 1 {
			t.Errorf("node %d made %+v", id, m.replica)
		}
	}
}

func TestAloneAtOnce(t *testing.T) {
	w := newWorld(t, 1)
	w.startAll()
	w.run(2)
	w.expect("one", 1)
}

// A crash between the first replicas changes nothing: who had not made its own goes on.
func TestFormationIsCutShort(t *testing.T) {
	w := newWorld(t, 3)
	w.startAll()
	w.nodes[1].member.Step(t.Context()) // has made its replica
	for _, m := range w.nodes {
		m.stop()
	}
	w.startAll()
	w.run(4)
	w.expect("after the crash", 1, 2, 3)
}

func formed(t *testing.T) *world {
	w := newWorld(t, 3)
	w.startAll()
	w.run(4)
	w.expect("formed", 1, 2, 3)
	for _, m := range w.nodes {
		m.sequence += 100
	}
	w.leader = 1
	w.run(10)
	return w
}

func TestAllRestart(t *testing.T) {
	w := formed(t)
	for _, m := range w.nodes {
		m.stop()
		m.sequence += 3 // what was written and nobody was told of
	}
	w.leader = 0
	w.nodes[1].start()
	w.nodes[2].start()
	w.nodes[2].member.Step(t.Context())
	w.waits(2, "waiting briefly for nodes [3]") // node 1 has answered
	w.run(2)
	w.expect("a majority", 1, 2)
	w.nodes[3].start()
	w.run(2)
	w.expect("all", 1, 2, 3)
}

// Two of three that have lost their disks never elect on an empty log.
func TestTwoWipedMembersWait(t *testing.T) {
	w := formed(t)
	for _, m := range w.nodes {
		m.stop()
	}
	w.leader = 0
	w.nodes[1].wipe()
	w.nodes[2].wipe()
	w.nodes[1].start()
	w.nodes[2].start()
	w.run(20)
	w.expect("two wiped ones")
	w.nodes[3].start()
	w.run(20)
	w.expect("two wiped ones and a good one")
	w.waits(1, "the disk was lost; it must rejoin as a new member: no reachable member is the leader")
	w.waits(1, "pegasus unsafe rebuild-meta")
	w.waits(3, "missing: nodes [1 2]")
}

func TestWipedMemberComesBackUnderANewNumber(t *testing.T) {
	w := formed(t)
	w.nodes[2].stop()
	w.nodes[2].wipe()
	w.nodes[2].start()
	w.run(1)
	w.expect("at once", 1, 3)
	w.waits(2, "was seen")
	w.run(10)
	w.expect("later", 1, 2, 3)
	g := w.nodes[2].replica
	if g.id.Member < lowestDrawn || len(g.initial) != 0 {
		t.Errorf("it came back as %+v", g)
	}
	if len(w.members) != 3 || slices.ContainsFunc(w.members, func(m replica.Member) bool { return m.Learner || m.Number == 2 }) {
		t.Errorf("members %+v", w.members)
	}
	// The member with the new number restarts as any other.
	w.nodes[2].stop()
	w.nodes[2].start()
	w.run(2)
	w.expect("restarted", 1, 2, 3)
	// And is found out when its disk is lost again.
	number := g.id.Member
	w.run(10)
	w.nodes[2].stop()
	w.nodes[2].wipe()
	w.nodes[2].start()
	w.run(12)
	w.expect("lost again", 1, 2, 3)
	if again := w.nodes[2].replica.id.Member; again == number || again < lowestDrawn {
		t.Errorf("number %d after %d", again, number)
	}
}

// disk is a copy of what a machine has.
func (m *machine) disk() machine {
	c := *m
	c.files = map[string]string{}
	for k, v := range m.files {
		c.files[k] = v
	}
	if m.replica != nil {
		g := *m.replica
		c.replica = &g
	}
	return c
}

func (m *machine) putBack(c machine) {
	m.files, m.inc, m.sequence, m.replica = c.files, c.inc, c.sequence, c.replica
	m.replica.m = m
}

func TestOldCopyIsFoundOut(t *testing.T) {
	w := formed(t)
	old := w.nodes[2].disk()
	for _, m := range w.nodes {
		m.sequence += 50
	}
	w.run(10)
	w.nodes[2].stop()
	w.nodes[2].putBack(old)
	w.nodes[2].start()
	w.run(1)
	w.expect("at once", 1, 3)
	w.waits(2, "the disk is an old copy")
	w.run(12)
	w.expect("later", 1, 2, 3)
	if w.nodes[2].replica.id.Member < lowestDrawn {
		t.Errorf("it came back as %s", w.nodes[2].replica.id)
	}
	// The same copy once more, now of a member that was removed.
	older := old
	older.sequence = 1 << 40 // whatever it says
	w.run(10)
	w.nodes[2].stop()
	w.nodes[2].putBack(older)
	w.nodes[2].start()
	w.run(1)
	w.expect("removed", 1, 3)
	w.run(12)
	w.expect("removed, later", 1, 2, 3)
}

// What others remember is on their disks: an old copy shows also when all members restart at once.
func TestOldCopyAfterAllRestarted(t *testing.T) {
	w := formed(t)
	old := w.nodes[2].disk()
	for _, m := range w.nodes {
		m.sequence += 50
	}
	w.run(10)
	for _, m := range w.nodes {
		m.stop()
	}
	w.leader = 0
	w.nodes[2].putBack(old)
	w.startAll()
	w.run(3)
	w.expect("without the old one", 1, 3)
	w.leader = 3
	w.run(12)
	w.expect("in the end", 1, 2, 3)
}

// A second machine under the id of a live member gets nowhere.
func TestImpostor(t *testing.T) {
	w := formed(t)
	for range 20 {
		w.run(1)
		reply, err := w.nodes[1].member.Join(t.Context(), &metaapi.Join{ClusterName: "c", Node: 2, Member: lowestDrawn + 5})
		if err != nil || reply.Joined || !strings.Contains(reply.Waits, "another machine") {
			t.Fatalf("%+v %v", reply, err)
		}
	}
	if w.conf != 0 {
		t.Errorf("the configuration was changed: %+v", w.members)
	}
	for what, q := range map[string]metaapi.Join{
		"another cluster":     {ClusterName: "d", Node: 2, Member: lowestDrawn + 5},
		"not configured":      {ClusterName: "c", Node: 9, Member: lowestDrawn + 5},
		"an initial number":   {ClusterName: "c", Node: 2, Member: 2},
		"asked of a follower": {ClusterName: "c", Node: 3, Member: lowestDrawn + 5},
	} {
		m := w.nodes[1]
		if what == "asked of a follower" {
			m = w.nodes[2]
		}
		if _, err := m.member.Join(t.Context(), &q); err == nil {
			t.Errorf("%s: taken", what)
		}
	}
}

// A member that the configuration replaces by another node goes when that one joins, which needs no step of its own.
func TestReplacedMember(t *testing.T) {
	w := formed(t)
	for _, m := range w.nodes {
		m.stop()
	}
	delete(w.nodes, 3)
	w.nodes[4] = &machine{w: w, id: 4}
	w.nodes[4].wipe()
	w.startAll()
	w.run(12)
	for _, id := range []keys.NodeID{1, 2, 4} {
		if err := w.nodes[id].member.Ready(); err != nil {
			t.Errorf("node %d: %v", id, err)
		}
	}
	if len(w.members) != 3 || slices.ContainsFunc(w.members, func(m replica.Member) bool { return m.Learner || m.Node == 3 }) {
		t.Errorf("members %+v", w.members)
	}
}

// A replica that does not open, or breaks while it runs, is replaced like one whose disk was lost.
func TestDamagedReplicaIsReplaced(t *testing.T) {
	for _, running := range []bool{false, true} {
		w := formed(t)
		if running {
			w.nodes[3].replica.broken = "torn"
		} else {
			w.nodes[3].stop()
			w.nodes[3].failed = "torn"
			w.nodes[3].start()
		}
		w.run(1)
		w.waits(3, "torn")
		w.run(12)
		w.expect("replaced", 1, 2, 3)
	}
}

func TestRollIsChecked(t *testing.T) {
	for _, text := range []string{"", "{", `{"version":2,"members":{}}`} {
		w := newWorld(t, 1)
		w.nodes[1].files[rollFile] = text
		if _, err := NewMember(MemberOptions{Files: w.nodes[1]}); err == nil || !strings.Contains(err.Error(), rollFile) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// A control plane that was rebuilt on one member is joined by the others, whatever they have left of the old group; nobody goes back to that.
func TestRebuild(t *testing.T) {
	w := formed(t)
	for _, m := range w.nodes {
		m.stop()
	}
	w.leader = 0
	w.nodes[1].wipe()
	w.nodes[2].wipe()
	w.startAll()
	w.run(3)
	w.expect("before")
	rows := []meta.Row{{Key: []byte("k"), Value: []byte("v")}}
	if err := w.nodes[1].member.Rebuild(rows); err != nil {
		t.Fatal(err)
	}
	w.expect("rebuilt", 1)
	g := w.nodes[1].replica
	if len(g.initial) != 1 || g.initial[0].Number != g.id.Member || g.id.Member < lowestDrawn || g.epoch != 1 || len(g.rows) != 1 {
		t.Fatalf("made %+v", g)
	}
	w.leader, w.members, w.conf = 1, g.initial, 1
	w.run(20)
	w.expect("all", 1, 2, 3)
	if len(w.members) != 3 || slices.ContainsFunc(w.members, func(m replica.Member) bool { return m.Learner || m.Number < lowestDrawn }) {
		t.Errorf("members %+v", w.members)
	}
	if err := w.nodes[2].member.Rebuild(rows); err == nil || !strings.Contains(err.Error(), "node 1 leads") {
		t.Errorf("rebuilt beside a leader: %v", err)
	}
	if err := w.nodes[1].member.Rebuild(rows); err == nil || !strings.Contains(err.Error(), "this node leads") {
		t.Errorf("rebuilt by the leader: %v", err)
	}
	// It restarts beside one that has slept through all this.
	w.nodes[1].stop()
	w.nodes[1].start()
	w.run(3)
	w.expect("restarted", 1, 2, 3)
}

// A member that kept its disk and kept running joins a group that was rebuilt elsewhere.
func TestRunningMemberJoinsRebuiltGroup(t *testing.T) {
	w := formed(t)
	w.leader = 0
	for _, id := range []keys.NodeID{2, 3} {
		w.nodes[id].wipe()
		w.nodes[id].start()
	}
	w.run(3)
	w.expect("without a quorum", 1)
	if err := w.nodes[3].member.Rebuild(nil); err != nil {
		t.Fatal(err)
	}
	w.run(3)
	w.expect("before the new group has a leader", 1, 3)

	w.leader, w.members, w.conf = 3, w.nodes[3].replica.initial, 1
	w.run(20)
	w.expect("rebuilt", 1, 2, 3)
	if g := w.nodes[1].replica; g.epoch != 1 || !w.isMember(g.id.Member) {
		t.Errorf("node 1 is member %d of epoch %d; the new group has %+v", g.id.Member, g.epoch, w.members)
	}
	if len(w.members) != 3 || slices.ContainsFunc(w.members, func(m replica.Member) bool { return m.Learner }) {
		t.Errorf("members %+v, want three voters", w.members)
	}
}

// Wiped members must not found an empty cluster while the survivor is without a replica.
func TestNoEmptyClusterBesideASurvivor(t *testing.T) {
	rebuild := func(w *world) error {
		return w.nodes[1].member.Rebuild([]meta.Row{{Key: []byte("k"), Value: []byte("v")}})
	}
	for name, lose := range map[string]func(w *world){
		"during a rebuild, by a member that never knew the founders": func(w *world) {
			clear(w.nodes[1].member.roll.Members)
			w.nodes[1].creating = func() error {
				w.nodes[2].member.Step(t.Context())
				w.nodes[3].member.Step(t.Context())
				return nil
			}
			if err := rebuild(w); err != nil {
				w.t.Fatal(err)
			}
		},
		"after an interrupted rebuild": func(w *world) {
			w.nodes[1].creating = func() error { return errors.New("crash") }
			if err := rebuild(w); err == nil {
				w.t.Fatal("the rebuild succeeded")
			}
			w.nodes[1].creating = nil
			w.nodes[1].start()
		},
		"with a replica that does not open": func(w *world) {
			w.nodes[1].failed = "torn"
			w.nodes[1].start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := formed(t)
			w.leader = 0
			for _, id := range []keys.NodeID{2, 3} {
				w.nodes[id].wipe()
				w.nodes[id].start()
			}
			w.run(3)
			lose(w)
			w.run(5)
			for id, m := range w.nodes {
				if m.replica != nil && m.failed == "" && m.replica.epoch == 0 {
					t.Fatalf("node %d has founded an empty group", id)
				}
			}
			if err := rebuild(w); err != nil {
				t.Fatal(err)
			}
			w.leader, w.members, w.conf = 1, w.nodes[1].replica.initial, 1
			w.run(20)
			w.expect("rebuilt", 1, 2, 3)
		})
	}
}
