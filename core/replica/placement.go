package replica

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
)

// placeFor puts the child of a split beside its parent, so that they can share files.
func (h *Host) placeFor(spec Spec) (*dataDir, error) {
	if spec.Parent != nil {
		if parent := h.Group(*spec.Parent); parent != nil {
			if d := h.dirs.find(parent.id); d != nil {
				return d, nil
			}
		}
	}
	return h.dirs.place(spec.ID, spec.SizeBytes)
}

// place chooses the directory with the fewest replicas, preferring those with enough free space.
// Reserved groups go in the home directory, as close to the log as possible.
func (s *dataDirs) place(id keys.ReplicaID, sizeBytes uint64) (*dataDir, error) {
	if s.reserved(id.Partition) {
		return s.all[0], nil
	}
	fits := map[*dataDir]bool{}
	for _, d := range s.targets {
		fits[d] = d.lost == "" && sizeBytes <= s.room(d.path)
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	count := map[*dataDir]int{}
	for _, d := range s.where {
		count[d]++
	}
	var best *dataDir
	for _, d := range s.targets {
		if d.takes() && (best == nil || fits[d] && !fits[best] || fits[d] == fits[best] && count[d] < count[best]) {
			best = d
		}
	}
	if best == nil {
		return nil, errors.New("no data directory can be used")
	}
	return best, nil
}

// HasPlace reports whether any directory accepts new replicas.
func (h *Host) HasPlace() bool { return h.dirs.hasPlace() }

func (s *dataDirs) hasPlace() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.ContainsFunc(s.targets, (*dataDir).takes)
}

// TakesReplicas reports whether dir, one of Dirs, accepts new replicas of tables.
func (h *Host) TakesReplicas(dir string) bool { return h.dirs.target(dir) != nil }

// target returns the data directory at path if it accepts new replicas, or else nil.
func (s *dataDirs) target(path string) *dataDir {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if i := slices.IndexFunc(s.targets, func(d *dataDir) bool { return d.path == path && d.takes() }); i >= 0 {
		return s.targets[i]
	}
	return nil
}

// avoid stops placing replicas in a directory where a creation failed. Those in it keep running.
func (s *dataDirs) avoid(d *dataDir, err error) {
	if d == s.all[0] || exhausted(err) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	d.avoided = true
	s.disk.logger.Error("data directory gets no new replicas until the node is restarted", "dir", d.path, "error", err)
}

// find returns the data directory of a replica, or nil.
func (s *dataDirs) find(id keys.ReplicaID) *dataDir {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.where[id]
}

// replicaDir returns the directory of a replica; that of an unknown one is in the home directory.
func (s *dataDirs) replicaDir(id keys.ReplicaID) string {
	return cmp.Or(s.find(id), s.all[0]).replicaDir(id)
}

// DirOf is the entry of Dirs that a replica is in.
func (h *Host) DirOf(id keys.ReplicaID) string { return filepath.Dir(h.dirs.replicaDir(id)) }

// placed records the data directory of a replica.
func (s *dataDirs) placed(id keys.ReplicaID, d *dataDir) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.where[id] = d
	s.replicas.Store(int32(len(s.where)))
}

func (s *dataDirs) forgetPlace(id keys.ReplicaID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.where, id)
	s.replicas.Store(int32(len(s.where)))
}

// findReplicas returns the data directories in which each replica appears.
func (s *dataDirs) findReplicas() (found map[keys.ReplicaID][]*dataDir, err error) {
	found = map[keys.ReplicaID][]*dataDir{}
	for _, d := range s.all {
		if d.lost != "" {
			continue
		}
		names, err := s.disk.fs.List(d.path)
		if err != nil {
			return nil, fmt.Errorf("list replicas: %w", err)
		}
		for _, name := range names {
			id, err := parseReplicaDir(name)
			if err == nil {
				found[id] = append(found[id], d)
			} else if name != markerName {
				s.disk.logger.Warn("ignoring an unknown entry in the replica directory", "dir", d.path, "name", name, "error", err)
			}
		}
	}
	return found, nil
}

// oneOf picks the data directory of a replica. If a failed creation left it in several, the one
// with a CURRENT file wins.
func (s *dataDirs) oneOf(id keys.ReplicaID, dirs []*dataDir) *dataDir {
	pick := dirs[0]
	for _, d := range dirs[1:] {
		if _, err := s.disk.readCurrent(pick.replicaDir(id)); errors.Is(err, errNoCurrent) {
			pick = d
		}
	}
	for _, d := range dirs {
		if d == pick {
			continue
		}
		if _, err := s.disk.readCurrent(d.replicaDir(id)); errors.Is(err, errNoCurrent) {
			s.disk.removeDir(d.replicaDir(id))
			continue
		}
		s.disk.logger.Error("replica exists in two data directories; ignoring the second", "replica", id.String(), "dir", pick.path, "second", d.path)
	}
	return pick
}

// withoutMoved removes the original of a replica whose move was interrupted after its copy was complete.
func (s *dataDirs) withoutMoved(id keys.ReplicaID, dirs []*dataDir) []*dataDir {
	moved := func(d *dataDir) bool {
		_, err := s.disk.fs.Stat(filepath.Join(d.replicaDir(id), movedName))
		return err == nil
	}
	complete := func(d *dataDir) bool {
		_, err := s.disk.readCurrent(d.replicaDir(id))
		return err == nil && !moved(d)
	}
	if len(dirs) < 2 || !slices.ContainsFunc(dirs, complete) {
		return dirs
	}
	return slices.DeleteFunc(dirs, func(d *dataDir) bool {
		if !moved(d) {
			return false
		}
		if err := s.disk.removeCurrent(d.replicaDir(id)); err == nil {
			s.disk.removeDir(d.replicaDir(id))
		}
		return true
	})
}
