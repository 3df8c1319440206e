package local

import (
	"os"

	"golang.org/x/sys/unix"
)

// startWriteback sends a range of a file to the disk without waiting for it. Otherwise the final sync
// writes the whole file at once, and delays the raft log's syncs on the same disk.
func startWriteback(f *os.File, offset, bytes int64) {
	_ = unix.SyncFileRange(int(f.Fd()), offset, bytes, unix.SYNC_FILE_RANGE_WRITE) // the final sync reports errors
}
