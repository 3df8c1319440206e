package engine

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

const tableSuffix = damage.TableSuffix

// Open wraps tables with damage.Watch. A read error or checksum mismatch then fails the engine
// before the compaction that hit it can write its version edit.
func (f *fence) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, opts...)
	if err != nil || !f.inside(name) || !damage.IsTable(name) {
		return file, err
	}
	return damage.Watch(file, name, f.damaged, opts...)
}

func (f *fence) damaged(err error) {
	if errors.Is(err, damage.ErrChecksum) {
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	f.fail(err)
}
