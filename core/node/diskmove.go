package node

import (
	"path/filepath"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// diskMover is a Host that can move replicas between its directories; a ReplicaHost is one.
type diskMover interface {
	Dirs() []string
	DirOf(id keys.ReplicaID) string
	WantMove(id keys.ReplicaID, dir string)
}

var _ diskMover = ReplicaHost{}

// watchedDir is the entry of Options.DataDirs for one of the host's directories: the directory itself,
// or the parent of the home directory.
func (n *Node) watchedDir(dir string) string {
	if !slices.Contains(n.opts.DataDirs, dir) {
		if i := slices.IndexFunc(n.opts.DataDirs, func(d string) bool { return filepath.Clean(d) == filepath.Dir(dir) }); i >= 0 {
			return n.opts.DataDirs[i]
		}
	}
	return dir
}

// diskOf is the Dir of the reported disk that a replica is on, "" on a node with one disk.
func (n *Node) diskOf(id keys.ReplicaID) string {
	if host, ok := n.opts.Host.(diskMover); ok && len(n.opts.DataDirs) > 1 {
		return n.watchedDir(host.DirOf(id))
	}
	return ""
}

// moveBetweenDisks passes the order on. The zero value cancels a move that is under way.
func (n *Node) moveBetweenDisks(order metaapi.DiskMove) {
	host, ok := n.opts.Host.(diskMover)
	if !ok {
		return
	}
	for _, dir := range host.Dirs() {
		if order.Dir != "" && n.watchedDir(dir) == order.Dir {
			host.WantMove(order.Replica, dir)
			return
		}
	}
	host.WantMove(keys.ReplicaID{}, "")
}

// forgetReplaced makes the handler let go of a group that a move has closed and replaced by g.
func (n *Node) forgetReplaced(g Group) {
	if p := n.handler.partitions.get(g.ID().Partition); p != nil && p.replica != Replica(g) {
		n.handler.Forget(p.id)
	}
}
