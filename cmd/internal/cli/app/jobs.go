package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// JobList is what `pegasus job ls` prints.
type JobList []admin.Job

func (l JobList) Table() render.Table {
	t := render.Table{Columns: []string{"JOB", "KIND", "PHASE", "STATE", "PROGRESS", "AGE", "WHY"}, Right: []int{4, 5}, Empty: "no jobs"}
	for i := range l {
		j := &l[i]
		t.Rows = append(t.Rows, []string{j.ID, j.Kind, j.Phase, jobState(j), jobProgress(j), units.Age(max(0, time.Since(time.Unix(j.CreateUnix, 0)))), firstLine(j.Why)})
	}
	return t
}

// jobState keeps the last state of a finished job from looking current.
func jobState(j *admin.Job) string {
	switch {
	case j.Phase == string(job.Done):
		return "-"
	case j.Ended() && j.State != "":
		return "was " + j.State
	}
	return j.State
}

func jobProgress(j *admin.Job) string {
	if j.Total == 0 {
		return "-"
	}
	return fmt.Sprintf("%d%%", j.Completed*100/j.Total)
}

func firstLine(text string) string {
	line, _, more := strings.Cut(text, "\n")
	if more {
		line += " ..."
	}
	return line
}

// JobInfo is what `pegasus job show` prints.
type JobInfo admin.Job

func (i JobInfo) Table() render.Table {
	j := admin.Job(i)
	rows := [][]string{{"job", j.ID}, {"kind", j.Kind}, {"phase", j.Phase}, {"state", jobState(&j)}, {"reason", j.Why}}
	if j.Total > 0 {
		rows = append(rows, []string{"progress", fmt.Sprintf("%d of %d %s", j.Completed, j.Total, j.Unit)})
	}
	rows = append(rows, []string{"started", time.Unix(j.CreateUnix, 0).UTC().Format(time.RFC3339)})
	if j.Ended() {
		rows = append(rows, []string{"ended", time.Unix(j.EndUnix, 0).UTC().Format(time.RFC3339)})
	} else {
		rows = append(rows, []string{"state's deadline", time.Unix(j.DeadlineUnix, 0).UTC().Format(time.RFC3339)})
	}
	if len(j.Spec) > 0 {
		rows = append(rows, []string{"spec", string(j.Spec)})
	}
	return render.Table{Columns: []string{"", ""}, Rows: rows}
}

// JobsOf returns the jobs of some kinds, or all jobs if no kind is given, newest first.
func JobsOf(ctx context.Context, c Cluster, kinds ...string) (JobList, error) {
	all, err := c.Jobs(ctx)
	jobs := slices.DeleteFunc(append(JobList{}, all...), func(j admin.Job) bool {
		return len(kinds) > 0 && !slices.Contains(kinds, j.Kind)
	})
	slices.SortStableFunc(jobs, func(i, j admin.Job) int { return cmp.Compare(j.CreateUnix, i.CreateUnix) })
	return jobs, err
}

// WatchJob follows a job to its end. One that did not end well is an error.
func (a *App) WatchJob(ctx context.Context, c Cluster, id string) (admin.Job, error) {
	j, err := a.FollowJob(ctx, c, id)
	if err == nil && j.Phase != "done" {
		err = fmt.Errorf("%s job %s: %s: %s", j.Kind, j.ID, j.Phase, strings.TrimPrefix(j.Why, j.Phase+": "))
	}
	return j, err
}

// StillFor is after how many looks that found nothing new the reason is told: a job may wait for something that never comes, such as a host whose
// name was mistyped.
const StillFor = 5

// leaderlessFor is how long a watch goes on without a control plane that leads: the job does too, and is seen again when there is one.
const leaderlessFor = 2 * time.Minute

// FollowJob shows the progress of a job until it ends, whatever its outcome.
func (a *App) FollowJob(ctx context.Context, c Cluster, id string) (j admin.Job, err error) {
	bar := a.Progress(id, 0)
	defer func() { bar.Done() }()
	var seen, total int64
	note := func(text string) { // a line above a new bar
		bar.Done()
		if text != "" {
			fmt.Fprintf(a.Stderr, "%s: %s\n", id, text)
		}
		bar, seen = a.Progress(id, total), 0
	}
	pending := fmt.Sprintf("job %s continues; follow it with: pegasus job watch %[1]s", id)
	still := 0
	why := ""
	answered := time.Now()
	reached := false
	told := false
	err = a.Await(ctx, a.Poll, 0, func() (string, error) {
		j, err = c.Job(ctx, id)
		// Before the first answer, an unreachable control plane is more likely a wrong --meta.
		if leaderless := errors.Is(err, admin.ErrNoLeader); ctx.Err() == nil && (leaderless || reached && errors.Is(err, admin.ErrUnreachable)) {
			switch {
			case time.Since(answered) >= leaderlessFor:
				return "", fmt.Errorf("%s: %w", pending, err)
			case told:
			case leaderless:
				note(admin.ErrNoLeader.Error() + "; the job resumes after the election")
			default:
				note("the control plane cannot be reached; the job resumes when it is back")
			}
			told = true
			return pending, nil
		}
		if err != nil || j.Ended() {
			return "", err
		}
		answered = time.Now()
		reached = true
		told = false
		if j.Total != total {
			total = j.Total
			note("")
		}
		still++
		if j.Completed != seen || j.Why != why {
			still, why = 0, j.Why
		}
		if still == StillFor {
			note(firstLine(why))
		}
		bar.Add(j.Completed - seen)
		seen = j.Completed
		return pending, nil
	})
	return j, err
}

// StartJob creates a job.
func StartJob(ctx context.Context, c Cluster, kind string, spec any) (admin.Job, error) {
	j, err := c.CreateJob(ctx, "", kind, spec)
	if errcode.Of(err) == errcode.UnknownJobKind {
		return j, fmt.Errorf("%w: the control plane's leader runs an older release; see pegasus cluster upgrade status", err)
	}
	return j, err
}

// RunJob creates a job, follows it if wait is set, and prints it.
func (a *App) RunJob(ctx context.Context, c Cluster, kind string, spec any, wait bool) error {
	j, err := StartJob(ctx, c, kind, spec)
	if err == nil && wait {
		j, err = a.WatchJob(ctx, c, j.ID)
	}
	if err != nil {
		return err
	}
	return a.Out.Print(JobInfo(j))
}
