package main

import (
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"syscall"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// usage records the peak resident memory of processes, which the kernel tracks between samples.
type usage struct {
	daemons map[string]int // process ids by name
	peakKiB map[string]int64
}

func newUsage() usage {
	return usage{daemons: map[string]int{"drill": os.Getpid()}, peakKiB: map[string]int64{}}
}

// sample records the largest of some processes under a name.
func (u usage) sample(name string, pids ...int) {
	for _, pid := range pids {
		u.peakKiB[name] = max(u.peakKiB[name], harness.ProcValue(pid, "status", "VmHWM"))
	}
}

func (u usage) sampleDaemons() {
	for name, pid := range u.daemons {
		u.sample(name, pid)
	}
}

func (u usage) print(out io.Writer) {
	fmt.Fprintln(out, "peak memory:")
	for _, name := range slices.Sorted(maps.Keys(u.peakKiB)) {
		fmt.Fprintf(out, "  %-20s %6d MiB\n", name, u.peakKiB[name]>>10)
	}
}

// processGroup returns the members of a process group.
func processGroup(leader int) (pids []int) {
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			if group, _ := syscall.Getpgid(pid); group == leader {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}

// freeBytes returns the free space of the file system that holds dir.
func freeBytes(dir string) (int64, error) {
	var fs syscall.Statfs_t
	err := syscall.Statfs(dir, &fs)
	return int64(fs.Bavail) * int64(fs.Bsize), err
}
