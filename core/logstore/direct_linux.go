package logstore

import (
	"os"

	"golang.org/x/sys/unix"
)

func openDirect(path string) (directFile, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|unix.O_DIRECT|unix.O_DSYNC, 0)
	if err != nil {
		return nil, err
	}
	// Cached pages of the file's earlier use would have to be invalidated by every write.
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	return f, nil
}
