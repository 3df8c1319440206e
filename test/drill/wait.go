package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// status is one observation of something that the drill waits for.
type status struct {
	done     bool
	progress string // changes as the work advances
	detail   string
}

// await polls until the work is done, or has made no progress for the stall timeout. Only a new
// value counts as progress, so work that goes round in circles fails too.
func (d *drill) await(ctx context.Context, observe func() (status, error)) error {
	began := time.Now()
	advanced := began
	printed := began
	seen := map[string]bool{}
	for {
		s, err := observe()
		if err != nil || s.done {
			return err
		}
		if !seen[s.progress] {
			seen[s.progress], advanced = true, time.Now()
		} else if time.Since(advanced) > d.stall {
			return fmt.Errorf("no progress for %s: %s %s", d.stall, s.progress, s.detail)
		}
		if time.Since(printed) > time.Minute {
			printed = time.Now()
			d.notef("%.160s %s", s.progress, s.detail)
		}
		if err := retry.Sleep(ctx, min(200*time.Millisecond+time.Since(began)/20, 3*time.Second)); err != nil {
			return err
		}
	}
}

// runJob runs a command that starts a job, and waits for the job.
func (d *drill) runJob(ctx context.Context, s *harness.Cluster, args ...string) error {
	var job struct {
		ID, Phase, State, Why, Unit string
		Completed, Total            int64
	}
	if err := s.Run(ctx, &job, args...); err != nil {
		return err
	}
	return d.await(ctx, func() (status, error) {
		err := s.Run(ctx, &job, "job", "show", job.ID)
		if err == nil && job.Phase != "running" && job.Phase != "done" {
			err = fmt.Errorf("job %s %s: %s", job.ID, job.Phase, job.Why)
		}
		progress := fmt.Sprintf("%s, %d of %d %s", job.State, job.Completed, job.Total, job.Unit)
		return status{job.Phase == "done", progress, job.Why}, err
	})
}

// stream is the status of one direction of a link, or of a log archive.
type stream struct {
	State   string
	States  map[string]int
	Reached time.Time
	Worst   struct{ Why string }
	Reports []struct{ Why string }
}

// syncedRows finds the counter of an initial sync in the status of a partition.
var syncedRows = regexp.MustCompile(`\d+ rows`)

// reaches reports whether the stream has delivered all writes up to t.
func (s stream) reaches(t time.Time) status {
	progress := fmt.Sprint(s.States)
	if s.Reached.Before(t) {
		progress += " up to " + s.Reached.Format(time.TimeOnly)
	}
	for _, r := range append(s.Reports, s.Worst) {
		if rows := syncedRows.FindString(r.Why); rows != "" {
			progress += ", " + rows
		}
	}
	return status{s.State == "running" && s.Reached.After(t), progress, s.Worst.Why}
}

// awaitLink waits until a site reports that it has all writes of the other up to t.
func (d *drill) awaitLink(ctx context.Context, s *harness.Cluster, t time.Time) error {
	return d.await(ctx, func() (status, error) {
		var link struct{ In stream }
		err := s.Status(ctx, &link, "link", "status", table)
		return link.In.reaches(t), err
	})
}

// awaitArchive waits until the log archive of a site has all writes up to t.
func (d *drill) awaitArchive(ctx context.Context, s *harness.Cluster, t time.Time) error {
	return d.await(ctx, func() (status, error) {
		var archives [1]struct{ Out stream }
		err := s.Status(ctx, &archives, "archive", "status")
		return archives[0].Out.reaches(t), err
	})
}

// runTool runs a long command and returns its output. It makes progress with every stepBytes that it
// or its children read or write.
func (d *drill) runTool(ctx context.Context, name string, stepBytes int64, cmd *exec.Cmd) (string, error) {
	var out bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	running, stop := context.WithCancelCause(ctx)
	exited := make(chan error, 1)
	go func() {
		exited <- cmd.Wait()
		stop(nil)
	}()
	err := d.await(running, func() (status, error) {
		var moved int64
		group := processGroup(cmd.Process.Pid)
		for _, pid := range group {
			moved += harness.ProcValue(pid, "io", "rchar") + harness.ProcValue(pid, "io", "wchar")
		}
		d.usage.sample(name, group...)
		return status{progress: fmt.Sprintf("%d KiB of I/O", (moved-moved%stepBytes)>>10)}, nil
	})
	select {
	case err = <-exited:
	default:
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // it may just have exited
		<-exited
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, &out)
	}
	return out.String(), nil
}
