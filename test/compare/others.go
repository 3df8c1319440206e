package main

import (
	"runtime"
	"syscall"
	"time"
)

// cpuUse is what CPU time was used up to a moment: by the machine, and by this process, its servers and its children that have ended.
type cpuUse struct {
	at      time.Time
	machine machineTimes
	ours    float64 // seconds
}

// usedWith counts the servers among pids that run; those that have ended are among the children.
func usedWith(pids []int) (u cpuUse, err error) {
	u.at = time.Now()
	if u.machine, err = machineNow(); err != nil {
		return u, err
	}
	var ended syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_CHILDREN, &ended); err != nil {
		return u, err
	}
	u.ours = ownCPUSeconds() + float64(ended.Utime.Nano()+ended.Stime.Nano())/1e9
	for _, pid := range pids {
		if used, err := cpuSeconds([]int{pid}); err == nil {
			u.ours += used
		}
	}
	return u, nil
}

// othersPercent is what others had of all processors since before, in percent, and what the host kept to itself.
func (u cpuUse) othersPercent(before cpuUse) float64 {
	all := u.at.Sub(before.at).Seconds() * float64(runtime.NumCPU())
	others := u.machine.busy - before.machine.busy - (u.ours - before.ours) + u.machine.stolen - before.machine.stolen
	return max(0, 100*others/all)
}
