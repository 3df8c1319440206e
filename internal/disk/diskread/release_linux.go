//go:build amd64 || arm64

package diskread

import (
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file has all that depends on the Go runtime's internals. The runtime keeps both functions for such
// users (go.dev/issue/67401), and TestReleasedReadGivesUpItsProcessor checks their effect.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

func deviceOf(fd uintptr) (device uint64, ok bool) {
	var stat unix.Stat_t
	err := unix.Fstat(int(fd), &stat)
	return stat.Dev, err == nil
}

// readCached returns how much of p the page cache could fill. That is 0 if the file system cannot tell.
func readCached(fd uintptr, p []byte, off int64) int {
	n, _ := unix.Preadv2(int(fd), [][]byte{p}, off, unix.RWF_NOWAIT)
	return max(n, 0)
}

// readReleased is pread without a processor. n is negative after an error.
func readReleased(fd uintptr, p []byte, off int64) (n int, took time.Duration) {
	var clock [2]syscall.Timespec
	n = callReleased(syscall.SYS_PREAD64, fd, unsafe.Pointer(&p[0]), uintptr(len(p)), uintptr(off), &clock)
	return n, time.Duration(clock[1].Nano() - clock[0].Nano())
}

// callReleased reads the clock itself, to leave out the wait for a processor. The stack must not grow, and
// nothing may be allocated, between the two calls of the runtime.
//
//go:nosplit
//go:norace
//go:noinline
func callReleased(trap, fd uintptr, buffer unsafe.Pointer, size, off uintptr, clock *[2]syscall.Timespec) int {
	syscall.RawSyscall6(syscall.SYS_CLOCK_GETTIME, unix.CLOCK_MONOTONIC, uintptr(unsafe.Pointer(&clock[0])), 0, 0, 0, 0)
	entersyscallblock()
	n, _, _ := syscall.RawSyscall6(trap, fd, uintptr(buffer), size, off, 0, 0)
	syscall.RawSyscall6(syscall.SYS_CLOCK_GETTIME, unix.CLOCK_MONOTONIC, uintptr(unsafe.Pointer(&clock[1])), 0, 0, 0, 0)
	exitsyscall()
	return int(n)
}
