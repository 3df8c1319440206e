//go:build !linux

package damage

import "github.com/cockroachdb/pebble/vfs"

func forget(vfs.File) {}
