package damage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/vfs"
)

// errUnclean is Linux's EUCLEAN, with which a file system reports its own corruption.
const errUnclean = syscall.Errno(117)

// IsLoss reports whether a failed read of a needed file means that its bytes are lost. Other
// failures, such as a lack of descriptors or of permission, say nothing about the data.
func IsLoss(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG) || errors.Is(err, errUnclean)
}

// OpenUncached opens a file so that reads reach the disk, where the system allows that.
func OpenUncached(fs vfs.FS, name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.Open(name, opts...)
	if err == nil {
		forget(f)
	}
	return f, err
}

// Compare reads a small file from the disk. It returns the damage if the content is not want, or else an
// error that says nothing about the content.
func Compare(fs vfs.FS, name string, want []byte) (found, err error) {
	switch got, err := ReadUncached(fs, name); {
	case IsLoss(err):
		return fmt.Errorf("%s is damaged: %w", name, err), nil
	case err != nil || bytes.Equal(got, want):
		return nil, err
	}
	return fmt.Errorf("%s is damaged: it differs from what was written", name), nil
}

// ReadUncached reads a small file through OpenUncached.
func ReadUncached(fs vfs.FS, name string) ([]byte, error) {
	return readAndClose(OpenUncached(fs, name))
}

func readAndClose(f vfs.File, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// LogSuffix is what an operator appends to the directory of a corrupt raft log, to have it salvaged.
const LogSuffix = ".damaged"
