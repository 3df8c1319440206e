package audit

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// keptFiles is how many rotated files are kept.
const keptFiles = 4

// file is opened for each batch, so logrotate and log shippers may move it at any time.
type file struct {
	path     string
	maxBytes int64
	torn     bool // the last write may have ended inside a line
}

func open(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
}

// Check creates the file if it is missing, and says why it cannot be written.
func (l *Log) Check() error {
	f, err := open(l.opts.Path)
	if err != nil {
		return err
	}
	return f.Close()
}

// append writes lines durably.
func (f *file) append(lines string) error {
	out, err := open(f.path)
	if err != nil {
		return err
	}
	defer out.Close()
	if f.torn {
		lines = "\n" + lines
	}
	n, err := out.WriteString(lines)
	f.torn = err != nil && (n > 0 || f.torn)
	if err != nil {
		return err
	}
	info, err := out.Stat()
	if err != nil || !info.Mode().IsRegular() { // such as /dev/stdout
		return err
	}
	if err := out.Sync(); err != nil || info.Size() < f.maxBytes {
		return err
	}
	return f.rotate()
}

func (f *file) rotate() error {
	for n := keptFiles; n > 1; n-- {
		err := os.Rename(fmt.Sprint(f.path, ".", n-1), fmt.Sprint(f.path, ".", n))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return os.Rename(f.path, f.path+".1")
}
