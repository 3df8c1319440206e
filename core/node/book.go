package node

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// bookFile holds the address book as a JSON list of metaapi.NodeAddr.
const bookFile = "nodes.json"

// metasFile holds the members of the control plane in the same form.
const metasFile = "metas.json"

// AddressBook knows where nodes listen: from the configuration, from the control plane, and from its file, so that groups find each other
// after a restart without a control plane (N7). It is a transport.Resolver and safe for concurrent use.
type AddressBook struct {
	files Files

	mu    sync.RWMutex // guards what follows
	nodes map[keys.NodeID]metaapi.NodeAddr
	// The members of the control plane, as it reported them last and as they are configured.
	metas, configuredMetas []metaapi.NodeAddr
}

// OpenAddressBook reads the book. What is configured goes before what the file says.
func OpenAddressBook(files Files, configured []metaapi.NodeAddr) (*AddressBook, error) {
	b := &AddressBook{files: files, nodes: map[keys.NodeID]metaapi.NodeAddr{}}
	known, err := readAddrs(files, bookFile)
	if err != nil {
		return nil, err
	}
	if b.metas, err = readAddrs(files, metasFile); err != nil {
		return nil, err
	}
	for _, n := range append(known, configured...) {
		b.nodes[n.Node] = b.merged(n)
	}
	return b, nil
}

// merged is an entry with what is known besides; the caller holds mu, or is alone.
func (b *AddressBook) merged(n metaapi.NodeAddr) metaapi.NodeAddr {
	old := b.nodes[n.Node]
	n.PeerAddr = cmp.Or(n.PeerAddr, old.PeerAddr)
	if n.ClientAddr == "" { // the entry is from the configuration, which knows no sites
		n.ClientAddr, n.Site = old.ClientAddr, old.Site
	}
	return n
}

// Nodes lists the known nodes, in no order.
func (b *AddressBook) Nodes() []metaapi.NodeAddr {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return slices.Collect(maps.Values(b.nodes))
}

// PeerAddr implements transport.Resolver.
func (b *AddressBook) PeerAddr(node keys.NodeID) (string, bool) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	addr := b.nodes[node].PeerAddr
	return addr, addr != ""
}

// ClientAddr is where a node serves clients.
func (b *AddressBook) ClientAddr(node keys.NodeID) (string, bool) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	addr := b.nodes[node].ClientAddr
	return addr, addr != ""
}

// Site returns the site label of a data node, or "".
func (b *AddressBook) Site(node keys.NodeID) string {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.nodes[node].Site
}

// Update is for a member of the control plane without the data role, which gets no heartbeat replies.
// It takes over the addresses in one that the member sends.
func (b *AddressBook) Update(reply *metaapi.HeartbeatReply) error { return b.learn(reply.Nodes) }

// learn takes over what the control plane says, and writes it down if it is new.
func (b *AddressBook) learn(nodes []metaapi.NodeAddr) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	changed := false
	for _, n := range nodes {
		if n = b.merged(n); b.nodes[n.Node] != n {
			b.nodes[n.Node] = n
			changed = true
		}
	}
	if !changed {
		return nil
	}
	all := slices.SortedFunc(maps.Values(b.nodes), func(x, y metaapi.NodeAddr) int { return cmp.Compare(x.Node, y.Node) })
	return writeAddrs(b.files, bookFile, all)
}

func writeAddrs(files Files, name string, addrs []metaapi.NodeAddr) error {
	data, err := json.Marshal(addrs)
	if err != nil {
		return err
	}
	return files.Replace(name, append(data, '\n'))
}

func readAddrs(files Files, name string) (addrs []metaapi.NodeAddr, err error) {
	data, err := files.Read(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read address book: %w", err)
	}
	if err := json.Unmarshal(data, &addrs); err != nil {
		return nil, fmt.Errorf("address book %s is damaged (it may be deleted, the control plane sends it again): %w", name, err)
	}
	return addrs, nil
}

// ConfigureMetas sets the members of the control plane that the configuration names.
func (b *AddressBook) ConfigureMetas(metas []metaapi.NodeAddr) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.configuredMetas = metas
	for _, m := range metas {
		b.nodes[m.Node] = b.merged(metaapi.NodeAddr{Node: m.Node, PeerAddr: m.PeerAddr})
	}
}

// Metas lists the members of the control plane: the configured ones, then any others that it has
// reported. ClientAddr is the address of the meta listener.
func (b *AddressBook) Metas() []metaapi.NodeAddr {
	b.mu.RLock()
	defer b.mu.RUnlock()
	all := slices.Clone(b.configuredMetas)
	for _, m := range b.metas {
		if !slices.ContainsFunc(all, func(a metaapi.NodeAddr) bool { return a.Node == m.Node }) {
			all = append(all, m)
		}
	}
	return all
}

// metaPeers extends a list of node-to-node addresses by those of Metas.
func (b *AddressBook) metaPeers(initial []string) []string {
	addrs := slices.Clone(initial)
	for _, m := range b.Metas() {
		if !slices.Contains(addrs, m.PeerAddr) {
			addrs = append(addrs, m.PeerAddr)
		}
	}
	return addrs
}

// learnMetas stores the current members, so that a node with an outdated configuration finds them.
func (b *AddressBook) learnMetas(metas []metaapi.NodeAddr) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(metas) == 0 || slices.Equal(metas, b.metas) {
		return nil
	}
	b.metas = metas
	return writeAddrs(b.files, metasFile, metas)
}
