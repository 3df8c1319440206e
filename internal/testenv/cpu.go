package testenv

import (
	"syscall"
	"time"
)

// CPUTime returns the user and system time that this process has used. Unlike the elapsed time,
// it does not depend on what else the machine does.
func CPUTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // cannot fail with these arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
