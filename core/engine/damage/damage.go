// Package damage keeps the released names of internal/disk/damage, which detects corrupt files of Pebble.
//
// This package is not meant for applications, which use package core/client.
package damage

import (
	"github.com/cockroachdb/pebble"
	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// The errors that Watch and Verify wrap for corrupt data.
var (
	ErrChecksum = damage.ErrChecksum
	ErrTable    = damage.ErrTable
)

// TableSuffix is the file name suffix of SSTables.
const TableSuffix = damage.TableSuffix

// Wait paces the reads of Verify.
type Wait func(bytes int) error

// IsTable reports whether name is that of an SSTable.
func IsTable(name string) bool { return damage.IsTable(name) }

// Watch wraps f so that report is called for each block that cannot be read or verified.
func Watch(f vfs.File, name string, report func(error)) (vfs.File, error) {
	return damage.Watch(f, name, report)
}

// Verify checks every block of a table.
func Verify(fs vfs.FS, name string, known *pebble.SSTableInfo, mergerName string, wait Wait) error {
	return damage.Verify(fs, name, known, mergerName, damage.Wait(wait))
}
