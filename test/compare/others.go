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
	u.ours = rusageSeconds(syscall.RUSAGE_SELF) + rusageSeconds(syscall.RUSAGE_CHILDREN)
	for _, pid := range pids {
		if used, err := cpuSeconds([]int{pid}); err == nil {
			u.ours += used
		}
	}
	return u, nil
}

// othersSince is what others than pids had of all processors since before, in percent, and what the host kept to itself.
func othersSince(before cpuUse, pids []int) (float64, error) {
	u, err := usedWith(pids)
	all := u.at.Sub(before.at).Seconds() * float64(runtime.NumCPU())
	others := u.machine.busy - before.machine.busy - (u.ours - before.ours) + u.machine.stolen - before.machine.stolen
	return max(0, 100*others/all), err
}

// watched runs a measurement that leaves no process behind, and adds how much other work the machine had meanwhile.
func watched(command string, measure func(*Special) error) (*Special, error) {
	got := &Special{Command: command, Load1: load1()}
	began, err := usedWith(nil)
	if err != nil {
		return nil, err
	}
	if err := measure(got); err != nil {
		return nil, err
	}
	got.OthersPercent, err = othersSince(began, nil)
	return got, err
}
