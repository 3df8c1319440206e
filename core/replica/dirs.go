package replica

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// Replicas live in the home directory, HostOptions.Dir, and in HostOptions.Dirs, each on its own
// disk. An unmounted disk looks like an empty directory, so each of Dirs gets a marker file with a
// random name at first use, and a registry beside the home directory maps paths to names. A
// directory without one of those names is lost: no replica is opened or created in it.

const (
	markerName   = "DATA_DIR"       // in a data directory: its random name
	replacedName = "REPLACED"       // in a directory without a marker: the operator replaced its disk
	registryName = "data_dirs.json" // beside the home directory
)

// dataDirs are the data directories of a host, and the places of its replicas in them.
type dataDirs struct {
	disk     *disk
	own      *ownFiles
	damage   *damageReporter
	logs     *logstore.Store
	home     string   // HostOptions.Dir
	listed   []string // HostOptions.Dirs
	reserved func(keys.PartitionID) bool
	room     func(dir string) uint64

	// Set only by open.
	all, targets []*dataDir // all directories, home first; those for new replicas
	unlisted     []*dataDir // in the registry, and not listed
	noRegistry   bool       // it is unreadable, and none is listed

	mu       sync.RWMutex                // guards where and dataDir.avoided; may be taken with Host.mu held
	where    map[keys.ReplicaID]*dataDir // the directory that each replica is in
	replicas atomic.Int32                // len(where)
}

// dataDir is a directory of replicas.
type dataDir struct {
	path   string
	marker string // the content of that file
	lost   string // why the directory is unusable, "" if it is usable; set only by dataDirs.open
	// avoided is set when creating a replica here fails. New replicas then go elsewhere until the
	// node restarts. Guarded by dataDirs.mu.
	avoided bool
	// unmarked is set while checkMarker finds the marker missing or wrong.
	unmarked atomic.Bool
}

// takes reports whether the directory accepts new replicas. The caller holds dataDirs.mu.
func (d *dataDir) takes() bool { return d.lost == "" && !d.avoided && !d.unmarked.Load() }

// checkMarker fails, and reports it to health, if a data directory has lost its disk since the start.
// The disk may hang, so the caller holds none of mu, Host.mu and Group.mu.
func (s *dataDirs) checkMarker(path string) error {
	i := slices.IndexFunc(s.all, func(d *dataDir) bool { return d.marker != "" && filepath.Clean(d.path) == filepath.Clean(path) })
	if i < 0 {
		return nil
	}
	d := s.all[i]
	got, err := s.disk.readSmall(filepath.Join(d.path, markerName))
	if exhausted(err) {
		return err
	}
	if want := strings.TrimSpace(d.marker); err == nil && strings.TrimSpace(got) != want {
		err = fmt.Errorf("%s does not contain %s", filepath.Join(d.path, markerName), want)
	}
	if err != nil {
		err = fmt.Errorf("the disk is unmounted, replaced or damaged, and gets no new replicas (%w): mount it and restart the node", err)
	}
	s.damage.log.SetUnrepaired(d.path, err)
	if was := d.unmarked.Swap(err != nil); !was && err != nil {
		s.disk.logger.Error("data directory has lost its marker", "dir", d.path, "error", err)
	}
	return err
}

// registry is the content of registryName.
type registry struct {
	Version int               `json:"version"` // 1
	Dirs    map[string]string `json:"dirs"`    // path -> content of its marker
}

// open checks the data directories, and marks unusable ones as lost.
func (s *dataDirs) open() error {
	home := &dataDir{path: s.home}
	s.all = []*dataDir{home}
	if len(s.listed) == 0 {
		s.targets = s.all
	}
	reg, err := s.readRegistry()
	if err != nil && len(s.listed) == 0 {
		s.doWithoutRegistry(err)
		return nil
	} else if err != nil {
		return err
	}
	if err := s.followDisks(reg); err != nil {
		return err
	}
	if err := s.noteUnlisted(reg); err != nil {
		return err
	}
	for _, path := range s.listed {
		if path == home.path {
			s.targets = append(s.targets, home)
			continue
		}
		d := &dataDir{path: path}
		err := s.openDir(path, reg)
		if err == nil {
			d.marker, err = s.disk.readSmall(filepath.Join(path, markerName))
		}
		if deniedBySystem(err) {
			return fmt.Errorf("data directory %s is unusable for a reason outside the data (check ulimit -n, file owners and free space): %w", path, err)
		}
		if err != nil {
			d.lost = err.Error()
			s.damage.log.Found(path, fmt.Errorf("the data directory is not in use: %w", err))
			s.disk.logger.Error("data directory is not in use: its replicas will be rebuilt from their peers", "dir", path, "error", err)
		}
		s.all, s.targets = append(s.all, d), append(s.targets, d)
	}
	return nil
}

// doWithoutRegistry assumes that an unreadable registry names a directory, so that no log is removed.
func (s *dataDirs) doWithoutRegistry(why error) {
	path := filepath.Join(s.own.dir, registryName)
	s.noRegistry, s.unlisted = true, []*dataDir{{path: "those in the unreadable " + path}}
	s.damage.log.Found(s.own.dir, why)
	s.disk.logger.Error("former data directories are unknown: stop the node, and restore the file or, to give them up, delete it", "file", path, "error", why)
}

// noteUnlisted finds the directories that the configuration no longer lists, and forgets those that
// the operator has given up.
func (s *dataDirs) noteUnlisted(reg *registry) error {
	before := len(reg.Dirs)
	for _, path := range slices.Sorted(maps.Keys(reg.Dirs)) {
		if slices.Contains(s.listed, path) {
			continue
		}
		_, marker := s.disk.fs.Stat(filepath.Join(path, markerName))
		if _, err := s.disk.fs.Stat(filepath.Join(path, replacedName)); err == nil && isNotExist(marker) {
			delete(reg.Dirs, path)
		} else {
			s.unlisted = append(s.unlisted, &dataDir{path: path})
		}
	}
	if len(reg.Dirs) == before {
		return nil
	}
	return s.writeRegistry(reg)
}

// followDisks updates the registry for disks that are mounted in other places. A copy or a second mount
// of a disk that is still in its place stays unknown.
func (s *dataDirs) followDisks(reg *registry) error {
	nameAt := func(path string) string {
		text, _ := s.disk.readSmall(filepath.Join(path, markerName)) // openDir reports the error
		return strings.TrimSpace(text)
	}
	changed := false
	for _, path := range s.listed {
		name := nameAt(path)
		for old, entry := range reg.Dirs {
			if name != "" && strings.TrimPrefix(entry, retiredPrefix) == name && nameAt(old) != name {
				s.disk.logger.Info("data directory has moved", "dir", path, "from", old)
				// The old path stays known, so that a bare mount point there is not adopted.
				reg.Dirs[old] = cmp.Or(reg.Dirs[path], retiredPrefix+rand.Text())
				reg.Dirs[path] = entry
				changed = true
				break
			}
		}
	}
	if !changed {
		return nil
	}
	return s.writeRegistry(reg)
}

// keepFiles is the remedy for a directory with replicas that the node cannot call its own.
const keepFiles = "keep its files, which may be the only copy of some rows; mount the right disk or, " +
	"to use this one, move them elsewhere and create a file named " + replacedName + " in it; to read them, see docs/runbooks/node-replacement.md"

// openDir checks that a data directory may be used, and initializes it on first use. The marker is
// durable before the registry names it.
func (s *dataDirs) openDir(path string, reg *registry) error {
	want, known := reg.Dirs[path]
	got, err := s.disk.readSmall(filepath.Join(path, markerName))
	switch {
	case err == nil && known && strings.TrimSpace(got) == want:
		return nil
	case err == nil && retiredPrefix+strings.TrimSpace(got) == want:
		if err := s.retireRemoved(path, reg); err != nil { // not wrapped: the node also starts if this disk is read-only
			return errors.New("the directory has returned, but is unusable: keep its files, repair its disk and restart the node: " + err.Error())
		}
		reg.Dirs[path] = strings.TrimSpace(got)
		return s.writeRegistry(reg)
	case err == nil:
		return errors.New("the directory belongs to another node, was replaced or copied, or has a damaged " + markerName + " file: " + keepFiles)
	case !isNotExist(err):
		return err
	}
	if _, err := s.disk.fs.Stat(filepath.Join(path, replacedName)); known && err != nil {
		return fmt.Errorf("the directory was in use and is now empty or missing: mount its disk or, if the disk is lost, create a file named %s in it", replacedName)
	}
	return s.adoptDir(path, reg)
}

// adoptDir starts using an empty directory. It does not create the parent: with the disk unmounted,
// the node would fill the file system underneath.
func (s *dataDirs) adoptDir(path string, reg *registry) error {
	if _, err := s.disk.fs.Stat(filepath.Dir(path)); err != nil {
		return err
	}
	if err := errors.Join(s.disk.fs.MkdirAll(path, 0o700), s.disk.syncDir(filepath.Dir(path))); err != nil {
		return err
	}
	names, err := s.disk.fs.List(path)
	if err != nil {
		return err
	}
	for _, name := range names {
		if _, err := parseReplicaDir(name); err == nil {
			return fmt.Errorf("the directory has no %s file but contains %s: %s", markerName, name, keepFiles)
		}
	}
	name := rand.Text()
	if err := s.disk.writeSmall(path, markerName, []byte(name+"\n")); err != nil {
		return err
	}
	if err := s.disk.fs.Remove(filepath.Join(path, replacedName)); err != nil && !isNotExist(err) {
		return err
	}
	reg.Dirs[path] = name
	return s.writeRegistry(reg)
}

// retireRemoved retires the replicas that were removed while their directory was lost. The control
// plane then keeps those that may have rows which their partition lacks.
func (s *dataDirs) retireRemoved(path string, reg *registry) error {
	names, err := s.disk.fs.List(path)
	if err != nil {
		return err
	}
	logs := s.logs.Replicas()
	for _, name := range names {
		id, err := parseReplicaDir(name)
		replaces := func(o keys.ReplicaID) bool { return o.Partition == id.Partition && o != id && s.succeeds(o, id, reg) }
		if err != nil || s.logs.Log(id).HardState() != nil && !slices.ContainsFunc(logs, replaces) {
			continue
		}
		dir := filepath.Join(path, name)
		m, err := s.disk.readMark(dir)
		if err != nil {
			return err
		}
		if m == nil || !m.Code.SetsAside() {
			m = &stopMark{Code: errcode.Damaged, Reason: "it was removed while its data directory was lost"}
		}
		m.Retired, m.SizeBytes = true, s.disk.dirBytes(dir)
		if err := s.disk.writeSmall(dir, stoppedName, mustJSON(m)); err != nil {
			return err
		}
	}
	return nil
}

// succeeds reports whether another member of its partition has taken the place of a returning replica. Numbers
// fall when the control plane is rolled back, so they decide only if the directories of both were lost.
func (s *dataDirs) succeeds(other, returning keys.ReplicaID, reg *registry) bool {
	for _, path := range append([]string{s.home}, s.listed...) {
		dir := (&dataDir{path: path}).replicaDir(other)
		if _, err := s.disk.readCurrent(dir); err != nil {
			continue
		}
		if m, _ := s.disk.readMark(dir); m != nil && m.Retired { // openExisting reports the error
			return false
		}
		if !strings.HasPrefix(reg.Dirs[path], retiredPrefix) {
			return true
		}
	}
	return other.Member > returning.Member
}

// retireLost notes that the lost directories need retireRemoved. A replica that has a successor, or
// whose log an earlier release has removed, must not run when its disk returns.
func (s *dataDirs) retireLost() error {
	if s.noRegistry {
		return nil
	}
	reg, err := s.readRegistry()
	if err != nil {
		return err
	}
	changed := false
	for _, d := range s.lost() {
		if name, known := reg.Dirs[d.path]; known && !strings.HasPrefix(name, retiredPrefix) {
			reg.Dirs[d.path], changed = retiredPrefix+name, true
		}
	}
	if !changed {
		return nil
	}
	return s.writeRegistry(reg)
}

// retiredPrefix precedes a marker's name in the registry from retireLost until its directory returns.
const retiredPrefix = "retired "

// lost includes those that the configuration no longer lists, perhaps by mistake.
func (s *dataDirs) lost() []*dataDir {
	lost := slices.Clone(s.unlisted)
	for _, d := range s.all {
		if d.lost != "" {
			lost = append(lost, d)
		}
	}
	return lost
}

// mayBeInLostDir is for a replica whose files were not found. Reserved ones are in the home directory.
func (s *dataDirs) mayBeInLostDir(id keys.ReplicaID) bool {
	return len(s.lost()) > 0 && !s.reserved(id.Partition)
}

// Dirs returns the usable data directories, the home directory first.
func (h *Host) Dirs() (paths []string) { return h.dirs.usable() }

func (s *dataDirs) usable() (paths []string) {
	for _, d := range s.all {
		if d.lost == "" {
			paths = append(paths, d.path)
		}
	}
	return paths
}

func (s *dataDirs) readRegistry() (*registry, error) {
	reg := &registry{Version: 1}
	path := filepath.Join(s.own.dir, registryName)
	text, err := s.own.read(registryName)
	switch {
	case isNotExist(err):
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", path, err)
	default:
		if err := json.Unmarshal([]byte(text), reg); err != nil {
			return nil, fmt.Errorf("%s is damaged: %w", path, err)
		}
		if reg.Version != 1 {
			return nil, fmt.Errorf("%s has format %d, this build knows 1: upgrade this node", path, reg.Version)
		}
	}
	if reg.Dirs == nil {
		reg.Dirs = map[string]string{}
	}
	return reg, nil
}

func (s *dataDirs) writeRegistry(reg *registry) error {
	return s.own.write(registryName, reg)
}
