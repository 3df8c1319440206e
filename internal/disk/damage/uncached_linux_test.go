package damage

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
	"golang.org/x/sys/unix"
)

func TestAnUncachedFileLeavesThePageCache(t *testing.T) {
	path, content := filepath.Join(t.TempDir(), "file"), bytes.Repeat([]byte("abc"), evictEveryBytes)
	plain, err := vfs.Default.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	f := WriteUncached(plain)
	defer f.Close()
	for chunk := range slices.Chunk(content, 300_000) {
		if _, err := f.Write(chunk); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	var pages unix.Cachestat_t
	var fs unix.Statfs_t
	counted := unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &pages, 0) == nil && unix.Statfs(path, &fs) == nil
	if cached := int(pages.Cache) * os.Getpagesize(); counted && fs.Type != unix.TMPFS_MAGIC && cached > evictEveryBytes {
		t.Errorf("%d of %d bytes are cached", cached, len(content))
	}
	if got, err := os.ReadFile(path); !bytes.Equal(got, content) {
		t.Errorf("the file differs from what was written: %v", err)
	}
}
