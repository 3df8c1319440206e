//go:build linux && cgo && !race

package engine

import (
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/vfs"
)

// TestMemtablesCostWhatIsUsedOfThem: also when arenas were freed before, which is when glibc would start to keep them.
//
//suite:norace
func TestMemtablesCostWhatIsUsedOfThem(t *testing.T) {
	if os.Getenv("MALLOC_MMAP_THRESHOLD_") != "" {
		t.Fatal("unset MALLOC_MMAP_THRESHOLD_: this test is about the threshold that the engine sets")
	}
	const engines = 64
	shared := NewShared(SharedOptions{})
	defer shared.Close()
	open := func() (list []*Engine) {
		fs := vfs.NewMem()
		for i := range engines {
			e, err := Open(fmt.Sprint("data/", i), Options{FS: fs, Shared: shared})
			must(t, err)
			list = append(list, e)
		}
		for range 4 { // the next memtable's arena is twice as large
			for _, e := range list {
				put(t, e, e.Applied().Index+1, row("h", ""), value(1, "v"))
				must(t, e.Flush())
			}
		}
		return list
	}
	closeAll := func(list []*Engine) {
		for _, e := range list {
			must(t, e.Close())
		}
	}
	before := residentMiB(t)
	for range 4 {
		closeAll(open())
	}
	list := open()
	defer closeAll(list)
	const limit = 32 // they take 15 to 22 MiB, and 43 to 65 with the default threshold
	grown := residentMiB(t) - before
	t.Logf("%d engines with nothing in their memtables take %d MiB", engines, grown)
	if grown > limit {
		t.Errorf("that is over %d MiB: the allocator keeps freed arenas", limit)
	}
}

// residentMiB is the memory of the process without what Go could give back.
func residentMiB(t *testing.T) int {
	t.Helper()
	debug.FreeOSMemory()
	raw, err := os.ReadFile("/proc/self/status")
	must(t, err)
	_, rest, _ := strings.Cut(string(raw), "RssAnon:")
	var kib int
	_, err = fmt.Sscan(rest, &kib)
	must(t, err)
	return kib >> 10
}
