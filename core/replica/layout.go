package replica

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Each replica has a directory TABLE.INDEX.MEMBER in one of the data directories (dirs.go):
//
//	CURRENT    names the engine's directory; any other engine is garbage left by a crash
//	db-N       an engine, or a snapshot being received; a file HELD has its retained log (held.go)
//	snap-N     a checkpoint that is sent to other members
//	cut.ID     a checkpoint at the barrier of a cut (cut.go); removed at the next start
//	loads/ID   staged files of a bulk load (loader.go)
//	STOPPED    why the replica must not run again (retire.go)
//	VERIFIED   when its files were last found intact (verified.go)

const currentName = "CURRENT"

func (d *dataDir) replicaDir(id keys.ReplicaID) string {
	return filepath.Join(d.path, fmt.Sprintf("%s.%d", id.Partition, id.Member))
}

func parseReplicaDir(name string) (keys.ReplicaID, error) {
	i := strings.LastIndexByte(name, '.')
	if i < 0 {
		return keys.ReplicaID{}, fmt.Errorf("replica directory %q: want TABLE.INDEX.MEMBER", name)
	}
	p, err := keys.ParsePartitionID(name[:i])
	if err != nil {
		return keys.ReplicaID{}, fmt.Errorf("replica directory %q: %w", name, err)
	}
	member, err := strconv.ParseUint(name[i+1:], 10, 64)
	if err != nil || member == 0 {
		return keys.ReplicaID{}, fmt.Errorf("replica directory %q: member is not a positive number", name)
	}
	return keys.ReplicaID{Partition: p, Member: member}, nil
}

// newDir returns an unused path in a replica's directory.
func (d *disk) newDir(parent, kind string) string {
	return filepath.Join(parent, fmt.Sprintf("%s-%d", kind, d.dirSeq.Add(1)))
}

func (d *disk) raiseDirSeq(n uint64) {
	for {
		old := d.dirSeq.Load()
		if old >= n || d.dirSeq.CompareAndSwap(old, n) {
			return
		}
	}
}

var errNoCurrent = errors.New("no CURRENT file")

func (d *disk) readCurrent(dir string) (string, error) {
	text, err := d.readAtMost(filepath.Join(dir, currentName), 256)
	if isNotExist(err) {
		return "", errNoCurrent
	}
	if err != nil {
		return "", fmt.Errorf("read %s: %w", currentName, err)
	}
	name, ok := strings.CutSuffix(text, "\n")
	if !ok || !strings.HasPrefix(name, "db-") || strings.ContainsAny(name, "/\\") {
		return "", fmt.Errorf("file %s of %s is damaged: %q", currentName, dir, text)
	}
	return name, nil
}

// writeCurrent replaces the CURRENT file atomically.
func (d *disk) writeCurrent(dir, name string) error {
	return d.writeSmall(dir, currentName, []byte(name+"\n"))
}

// removeCurrent durably removes CURRENT, which turns a replica's directory into garbage.
func (d *disk) removeCurrent(dir string) error {
	err := d.fs.Remove(filepath.Join(dir, currentName))
	if isNotExist(err) {
		return nil
	}
	return errors.Join(err, d.syncDir(dir))
}

// sweepDir removes the leftovers of a crash, and raises dirSeq so that new names do not collide.
func (d *disk) sweepDir(dir, current string) error {
	names, err := d.fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if i := strings.LastIndexByte(name, '-'); i >= 0 {
			if n, err := strconv.ParseUint(name[i+1:], 10, 64); err == nil {
				d.raiseDirSeq(n)
			}
		}
		if name != current && name != currentName && name != loadsName && name != verifiedName && name != stoppedName {
			d.removeDir(filepath.Join(dir, name))
		}
	}
	return nil
}

// engineDir returns the engine of a replica. Without a valid CURRENT that is the oldest one, because
// a newer one may be an incomplete snapshot.
func (d *disk) engineDir(dir string) string {
	current, _ := d.readCurrent(dir)
	names, _ := d.fs.List(dir)
	oldest := -1
	for _, name := range names {
		if name == current {
			return filepath.Join(dir, name)
		}
		if n, err := strconv.Atoi(strings.TrimPrefix(name, "db-")); err == nil && (oldest < 0 || n < oldest) {
			oldest = n
		}
	}
	return filepath.Join(dir, fmt.Sprint("db-", oldest))
}

// dirBytes adds up the files of a replica's engines, as far as they can be listed.
func (d *disk) dirBytes(dir string) (bytes uint64) {
	engineDir := d.engineDir(dir)
	names, _ := d.fs.List(engineDir)
	for _, name := range names {
		if info, err := d.fs.Stat(filepath.Join(engineDir, name)); err == nil {
			bytes += uint64(info.Size())
		}
	}
	return bytes
}
