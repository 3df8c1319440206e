package damage

import "github.com/cockroachdb/pebble/vfs"

// evictEveryBytes is about how much of an uncached file is in the page cache while the file is written.
const evictEveryBytes = 4 << 20

// WriteUncached wraps a new file that nobody reads soon, and evicts what has reached the disk. Writing the file then
// reuses a few pages, and displaces nothing from the page cache. A later verification reads the disk.
func WriteUncached(f vfs.File) vfs.File { return &uncachedFile{File: f} }

type uncachedFile struct {
	vfs.File
	sinceEviction int
}

func (f *uncachedFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	f.sinceEviction += n
	if f.sinceEviction >= evictEveryBytes {
		f.sinceEviction = 0
		forget(f.File)
	}
	return n, err
}

func (f *uncachedFile) Sync() error {
	defer forget(f.File)
	return f.File.Sync()
}
