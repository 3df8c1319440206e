package replica

import (
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/keys"
)

// An absent replica has a log, and its files may be in a lost data directory. The log stays until
// every such directory has returned or is given up, because it has the replica's newest rows. Without
// the files its history is unknown, so the control plane cannot tell whether the partition has those.

// noteAbsent reports such a replica as failed.
func (h *Host) noteAbsent(id keys.ReplicaID) {
	why := "its data directory is lost, or missing from node.data_dirs: " + strings.Join(h.dirs.lostPaths(), ", ")
	h.mu.Lock()
	defer h.mu.Unlock()
	h.absent[id], h.failed[id] = why, why
}

// AbsentDirs returns the lost data directories, if the node has logs of replicas that may be in them.
func (h *Host) AbsentDirs() []string {
	if len(h.absent) == 0 {
		return nil
	}
	return h.dirs.lostPaths()
}

func (s *dataDirs) lostPaths() (paths []string) {
	for _, d := range s.lost() {
		paths = append(paths, d.path)
	}
	slices.Sort(paths)
	return paths
}
