//go:build linux && cgo

package engine

/*
#include <malloc.h>

// fix_mmap_threshold says whether it took effect; a C library without such a threshold has nothing to fix.
static int fix_mmap_threshold(int bytes) {
#ifdef __GLIBC__
	return mallopt(M_MMAP_THRESHOLD, bytes);
#else
	return 1;
#endif
}

static void trim(void) {
#ifdef __GLIBC__
	malloc_trim(0);
#endif
}
*/
import "C"

import (
	"os"
	"sync"
)

// mapBytes is glibc's mmap threshold. It is below the size of a first memtable arena (256 KiB).
const mapBytes = 128 << 10

// mapArenas makes glibc allocate memtable arenas with mmap, so that their untouched pages cost no
// memory. By default, once an arena is freed, glibc allocates later ones from its heap, where
// zeroing touches every page: two whole arenas per engine, even an empty one. The setting is per
// process, and the environment variable MALLOC_MMAP_THRESHOLD_ takes precedence.
var mapArenas = sync.OnceFunc(func() {
	if os.Getenv("MALLOC_MMAP_THRESHOLD_") == "" {
		C.fix_mmap_threshold(mapBytes)
	}
})

// ReleaseFreeMemory returns the memory of evicted blocks to the operating system.
func ReleaseFreeMemory() { C.trim() }
