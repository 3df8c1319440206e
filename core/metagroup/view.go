package metagroup

import (
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// view is what a member knows of the membership at one moment.
type view struct {
	configured []keys.NodeID // its own meta.members, ascending
	roster     metaapi.Roster
	// members is raft's configuration as of epoch and confIndex; empty before the group exists.
	members          []metaapi.Member
	epoch, confIndex uint64
}

// localView is the view of the local replica. With an error it lacks the roster, but is usable.
func (m *Member) localView() (v view, err error) {
	if g := m.opts.Host.Find(); g != nil {
		st := g.Status()
		v.epoch, v.confIndex = st.Epoch, st.ConfIndex
		for _, member := range st.Members {
			v.members = append(v.members, metaapi.Member(member))
		}
		if m.opts.Reconfigurer != nil {
			v.roster, err = m.opts.Reconfigurer.Roster()
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	v.configured = slices.Sorted(maps.Keys(m.configured))
	m.learn(v.roster.Members)
	return v, err
}

// newestView is the local view, updated with whatever other members know better.
func (m *Member) newestView(answers map[keys.NodeID]*metaapi.RollCallReply) view {
	v, _ := m.localView() // a broken replica is replaced with the help of the others
	if m.abandoned != "" {
		v.roster, v.confIndex = metaapi.Roster{}, 0
	}
	for _, node := range slices.Sorted(maps.Keys(answers)) {
		a := answers[node]
		if a.Epoch < v.epoch {
			continue
		}
		if a.Epoch > v.epoch || a.Roster.Revision > v.roster.Revision {
			v.roster = a.Roster
		}
		if a.Epoch > v.epoch || a.ConfIndex > v.confIndex {
			v.members = a.Members
			v.epoch = a.Epoch
			v.confIndex = a.ConfIndex
		}
	}
	return v
}

// nodes lists the nodes in raft's configuration, learners included.
func (v view) nodes() (nodes []keys.NodeID) {
	for _, m := range v.members {
		nodes = append(nodes, m.Node)
	}
	return nodes
}

// voters lists the nodes that vote in raft's configuration.
func (v view) voters() (nodes []keys.NodeID) {
	for _, m := range v.members {
		if !m.Learner {
			nodes = append(nodes, m.Node)
		}
	}
	return union(nodes)
}

// wanted lists the nodes that may join.
func (v view) wanted() (nodes []keys.NodeID) {
	if v.roster.Revision == 0 {
		return v.configured
	}
	for _, a := range v.roster.Members {
		nodes = append(nodes, a.Node)
	}
	return nodes
}

func (v view) wants(node keys.NodeID) bool   { return slices.Contains(v.wanted(), node) }
func (v view) removes(node keys.NodeID) bool { return slices.Contains(v.roster.Removed, node) }

// expected lists the voters, and the nodes that meta.members names and no operator has removed.
func (v view) expected() []keys.NodeID {
	return union(v.voters(), without(v.configured, v.roster.Removed...))
}

// union returns the distinct nodes of the lists in ascending order.
func union(lists ...[]keys.NodeID) []keys.NodeID {
	nodes := slices.Concat(lists...)
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

func without(nodes []keys.NodeID, drop ...keys.NodeID) []keys.NodeID {
	return slices.DeleteFunc(slices.Clone(nodes), func(n keys.NodeID) bool { return slices.Contains(drop, n) })
}

// contacts lists the nodes of the next roll call. An unconfirmed member also calls back the members
// that called it: its disk and its configuration may both predate them.
func (m *Member) contacts(v view) []keys.NodeID {
	nodes := union(v.expected(), v.nodes(), v.wanted())
	m.mu.Lock()
	defer m.mu.Unlock()
	for node := range m.nodes {
		if !m.confirmed && m.alive(node) {
			nodes = append(nodes, node)
		}
	}
	return without(union(nodes), m.opts.Self)
}

// SetPeers replaces MemberOptions.Peers after the configuration was reloaded.
func (m *Member) SetPeers(peers []Peer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.learn(slices.Collect(maps.Values(m.configured))) // a node that is no longer named may still vote
	m.configured = map[keys.NodeID]metaapi.NodeAddr{m.opts.Self: m.ownAddr()}
	for _, p := range peers {
		m.configured[p.Node] = metaapi.NodeAddr{Node: p.Node, PeerAddr: p.Addr, ClientAddr: p.ClientAddr}
	}
}

func (m *Member) ownAddr() metaapi.NodeAddr {
	return metaapi.NodeAddr{Node: m.opts.Self, PeerAddr: m.opts.PeerAddr, ClientAddr: m.opts.ClientAddr}
}

// learn notes second-hand addresses of nodes that have none yet. The caller holds mu.
func (m *Member) learn(addrs []metaapi.NodeAddr) {
	for _, a := range addrs {
		if m.learned[a.Node].PeerAddr == "" {
			m.learned[a.Node] = a
		}
	}
}

// Addr returns the addresses of a node with the meta role; they are empty when unknown. The
// configuration takes precedence over what other members said.
func (m *Member) Addr(node keys.NodeID) metaapi.NodeAddr {
	m.mu.Lock()
	defer m.mu.Unlock()
	a, ok := m.configured[node]
	if !ok {
		a = m.learned[node]
	}
	a.Node = node
	return a
}

func (m *Member) addrs(nodes []keys.NodeID) (addrs []metaapi.NodeAddr) {
	for _, node := range nodes {
		addrs = append(addrs, m.Addr(node))
	}
	return addrs
}
