package replica

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/internal/basics/damagelog"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// damageReporter attributes damage to the disk that has it.
type damageReporter struct {
	disk *disk
	log  *damagelog.Log
	home string // HostOptions.Dir
}

// nodeDir has the home directory, and is taken to have the log.
func (r *damageReporter) nodeDir() string { return filepath.Dir(r.home) }

// diskOf names the disk of a replica's directory as the operator has configured it.
func (r *damageReporter) diskOf(replicaDir string) string {
	if dir := filepath.Dir(replicaDir); dir != filepath.Clean(r.home) {
		return dir
	}
	return r.nodeDir()
}

// noteQuarantine records why the replica in dir has stopped, if the cause is damage.
func (r *damageReporter) noteQuarantine(id keys.ReplicaID, dir string, cause error) {
	code, disk := errcode.Of(cause), r.diskOf(dir)
	switch {
	case code == errcode.Held, code == errcode.Superseded, code.SetsAside(), errors.Is(cause, ErrHeld):
		return
	case exhausted(cause), errors.Is(cause, logstore.ErrClosed), errors.Is(cause, ErrClosed):
		return
	case errors.Is(cause, logstore.ErrCorrupt):
		disk = r.nodeDir()
	}
	r.log.Found(disk, fmt.Errorf("replica %s was quarantined: %w", id, cause))
}

func (r *damageReporter) noteRepair(dataDir string, found error) {
	r.disk.logger.Error("a damaged file was rewritten: check its disk", "error", found)
	r.log.Found(dataDir, fmt.Errorf("%w; it was rewritten", found))
}

// repairSmall rewrites a file in a data directory unless it has the wanted content.
func (r *damageReporter) repairSmall(dataDir, path, want string) error {
	found, err := damage.Compare(r.disk.fs, path, []byte(want))
	if found == nil {
		return err
	}
	if err := r.disk.writeSmall(filepath.Dir(path), filepath.Base(path), []byte(want)); err != nil {
		return fmt.Errorf("%w; rewrite it: %w", found, err)
	}
	r.noteRepair(dataDir, found)
	return nil
}
