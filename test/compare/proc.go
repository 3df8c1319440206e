package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
)

// ticksPerSecond is the unit of times in /proc: USER_HZ, which is 100 on every Linux that Go runs on.
const ticksPerSecond = 100

// cpuSeconds that the processes have used so far, user and system, together.
func cpuSeconds(pids []int) (float64, error) {
	var sum float64
	for _, pid := range pids {
		raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return 0, fmt.Errorf("read CPU time: %w", err)
		}
		used, err := parseStat(string(raw))
		if err != nil {
			return 0, fmt.Errorf("read CPU time of process %d: %w", pid, err)
		}
		sum += used
	}
	return sum, nil
}

// parseStat takes utime and stime, fields 14 and 15, out of /proc/PID/stat. The name, field 2, may hold blanks and brackets.
func parseStat(line string) (seconds float64, err error) {
	fields := strings.Fields(line[strings.LastIndexByte(line, ')')+1:])
	if len(fields) < 13 {
		return 0, fmt.Errorf("%d fields behind the name in %q", len(fields), line)
	}
	for _, f := range fields[11:13] {
		n, err := strconv.ParseInt(f, 10, 64)
		if err != nil {
			return 0, err
		}
		seconds += float64(n) / ticksPerSecond
	}
	return seconds, nil
}

// ownCPUSeconds of this process.
func ownCPUSeconds() float64 {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return float64(u.Utime.Nano()+u.Stime.Nano()) / 1e9
}

// machineTimes are the CPU seconds of the whole machine since it started.
type machineTimes struct{ busy, stolen float64 }

// machineNow reads the first line of /proc/stat: cpu user nice system idle iowait irq softirq steal guest guest_nice.
func machineNow() (machineTimes, error) {
	raw, err := os.ReadFile("/proc/stat")
	if err != nil {
		return machineTimes{}, err
	}
	return parseMachine(string(raw))
}

func parseMachine(text string) (t machineTimes, err error) {
	line, _, _ := strings.Cut(text, "\n")
	fields := strings.Fields(line)
	if len(fields) < 9 || fields[0] != "cpu" {
		return t, fmt.Errorf("unknown first line of /proc/stat: %q", line)
	}
	for i, f := range fields[1:9] {
		n, err := strconv.ParseInt(f, 10, 64)
		if err != nil {
			return t, err
		}
		switch i {
		case 3, 4: // idle, iowait
		case 7:
			t.stolen = float64(n) / ticksPerSecond
		default:
			t.busy += float64(n) / ticksPerSecond
		}
	}
	return t, nil
}

// memoryBytes is the resident memory of the processes together.
func memoryBytes(pids []int) (int64, error) {
	var sum int64
	for _, pid := range pids {
		n, err := statusBytes(pid, "VmRSS:")
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// peakMemoryBytes is the highest resident memory that a process has had.
func peakMemoryBytes(pid int) (int64, error) { return statusBytes(pid, "VmHWM:") }

func statusBytes(pid int, name string) (int64, error) {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, fmt.Errorf("read memory: %w", err)
	}
	n, err := parseKiB(string(raw), name)
	if err != nil {
		return 0, fmt.Errorf("read memory of process %d: %w", pid, err)
	}
	return n, nil
}

// writtenBytes is what a process has sent to the disk since its start.
func writtenBytes(pid int) (int64, error) {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return 0, fmt.Errorf("read bytes written: %w", err)
	}
	for line := range strings.Lines(string(raw)) {
		if rest, ok := strings.CutPrefix(line, "write_bytes:"); ok {
			return strconv.ParseInt(strings.TrimSpace(rest), 10, 64)
		}
	}
	return 0, fmt.Errorf("no write_bytes in /proc/%d/io", pid)
}

// parseKiB finds a line such as "VmRSS:   1234 kB" and returns bytes.
func parseKiB(text, name string) (int64, error) {
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, name); ok {
			kib, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64)
			return kib << 10, err
		}
	}
	return 0, fmt.Errorf("no line %s", name)
}

// load1 is the load average of the last minute.
func load1() float64 {
	raw, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return 0
	}
	first, _, _ := strings.Cut(string(raw), " ")
	v, err := strconv.ParseFloat(first, 64)
	if err != nil {
		return 0
	}
	return v
}

// syncCounter counts the calls of fsync and fdatasync by some processes.
type syncCounter struct {
	cmd *exec.Cmd
	out bytes.Buffer
}

// syncEvents are the kernel's trace points for them.
var syncEvents = []string{"syscalls:sys_enter_fsync", "syscalls:sys_enter_fdatasync"}

// countSyncs starts to count, or returns nil where perf is missing or may not be used here.
func countSyncs(ctx context.Context, pids []int) *syncCounter {
	if _, err := exec.LookPath("perf"); err != nil {
		return nil
	}
	c := &syncCounter{}
	c.cmd = exec.CommandContext(ctx, "perf", "stat", "-x", ",", "-e", strings.Join(syncEvents, ","), "-p", joinInts(pids))
	c.cmd.Stderr = &c.out
	if c.cmd.Start() != nil {
		return nil
	}
	return c
}

// stop ends the count. ok is false when there was none.
func (c *syncCounter) stop() (calls int64, ok bool) {
	if c == nil {
		return 0, false
	}
	c.cmd.Process.Signal(os.Interrupt)
	c.cmd.Wait() // perf ends with the signal's code; what it printed tells whether it has counted
	return parsePerf(c.out.String())
}

// parsePerf adds the first column of the lines that "perf stat -x ," prints for the events.
func parsePerf(text string) (calls int64, ok bool) {
	seen := 0
	for line := range strings.Lines(text) {
		fields := strings.Split(line, ",")
		if len(fields) < 3 || !strings.HasPrefix(fields[2], "syscalls:sys_enter_f") {
			continue
		}
		n, err := strconv.ParseInt(fields[0], 10, 64)
		if err != nil {
			return 0, false
		}
		calls += n
		seen++
	}
	return calls, seen == len(syncEvents)
}

func joinInts(all []int) string {
	texts := make([]string, len(all))
	for i, n := range all {
		texts[i] = strconv.Itoa(n)
	}
	return strings.Join(texts, ",")
}
