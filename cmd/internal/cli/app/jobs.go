package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// JobList is what `pegasus job ls` prints.
type JobList []admin.Job

func (l JobList) Table() render.Table {
	t := render.Table{Columns: []string{"JOB", "KIND", "PHASE", "STATE", "PROGRESS", "AGE", "WHY"}, Right: []int{4, 5}, Empty: "no jobs"}
	for i := range l {
		j := &l[i]
		t.Rows = append(t.Rows, []string{j.ID, j.Kind, j.Phase, j.State, jobProgress(j), render.Age(time.Since(time.Unix(j.CreateUnix, 0))), firstLine(j.Why)})
	}
	return t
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
	rows := [][]string{{"job", j.ID}, {"kind", j.Kind}, {"phase", j.Phase}, {"state", j.State}, {"why", j.Why}}
	if j.Total > 0 {
		rows = append(rows, []string{"progress", fmt.Sprintf("%d of %d %s", j.Completed, j.Total, j.Unit)})
	}
	rows = append(rows, []string{"begun", time.Unix(j.CreateUnix, 0).UTC().Format(time.RFC3339)})
	if j.Ended() {
		rows = append(rows, []string{"ended", time.Unix(j.EndUnix, 0).UTC().Format(time.RFC3339)})
	} else {
		rows = append(rows, []string{"state's deadline", time.Unix(j.DeadlineUnix, 0).UTC().Format(time.RFC3339)})
	}
	if len(j.Spec) > 0 {
		rows = append(rows, []string{"asked for", string(j.Spec)})
	}
	return render.Table{Columns: []string{"", ""}, Rows: rows}
}

// JobOf is the job that is meant: the newest of a kind where none is named.
func JobOf(ctx context.Context, c Cluster, args []string, kind func(admin.Job) bool) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	jobs, err := JobsOf(ctx, c, kind)
	if err != nil {
		return "", err
	}
	if len(jobs) == 0 {
		return "", Preconditionf("there is no such job yet: pegasus job ls")
	}
	return jobs[0].ID, nil
}

// JobsOf are the jobs of a kind, newest first.
func JobsOf(ctx context.Context, c Cluster, kind func(admin.Job) bool) ([]admin.Job, error) {
	all, err := c.Jobs(ctx)
	if err != nil {
		return nil, err
	}
	var jobs []admin.Job
	for _, j := range all {
		if kind(j) {
			jobs = append(jobs, j)
		}
	}
	slices.SortStableFunc(jobs, func(i, j admin.Job) int { return cmp.Compare(j.CreateUnix, i.CreateUnix) })
	return jobs, nil
}

func JobCancelCommand(a *App) *cobra.Command {
	var reason string
	var wait bool
	cmd := &cobra.Command{
		Use: "cancel JOB", Short: "Stop a job and remove what it has left", Args: cobra.ExactArgs(1),
		Example: "  pegasus job cancel backup-20261201T101500-7f3a --reason \"wrong table\" --wait",
	}
	dryRun := DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.WithCluster(cmd, func(ctx context.Context, c Cluster) error {
			j, err := c.Job(ctx, args[0])
			if err != nil {
				return err
			}
			return a.Change(*dryRun, fmt.Sprintf("cancel %s job %s, which is at: %s", j.Kind, j.ID, j.State), func() error {
				if err := c.CancelJob(ctx, j.ID, reason); err != nil || !wait {
					return err
				}
				j, err := a.FollowJob(ctx, c, j.ID)
				if err == nil && j.Phase == "done" {
					return Preconditionf("job %s could not be cancelled any more: %s", j.ID, j.Why)
				}
				return err
			})
		})
	}
	cmd.Flags().StringVar(&reason, "reason", "", "why, for those who look at the job later")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the job has ended")
	return cmd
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

// FollowJob shows how a job gets on until it has ended, however it ends.
func (a *App) FollowJob(ctx context.Context, c Cluster, id string) (admin.Job, error) {
	bar := a.Progress(id, 0)
	defer func() { bar.Done() }()
	seen, still, why := int64(0), 0, ""
	answered, told := time.Now(), false
	for total := int64(0); ; {
		j, err := c.Job(ctx, id)
		if errors.Is(err, admin.ErrNoLeader) && ctx.Err() == nil && time.Since(answered) < leaderlessFor {
			if !told {
				bar.Done()
				fmt.Fprintf(a.Stderr, "%s: %s; the job goes on when one does\n", id, admin.ErrNoLeader)
				bar, total, seen, told = a.Progress(id, 0), 0, 0, true
			}
			continue // the call has waited already
		}
		if err != nil || j.Ended() {
			return j, err
		}
		answered, told = time.Now(), false
		if j.Total != total { // only now it is known
			bar.Done()
			bar, total, seen = a.Progress(id, j.Total), j.Total, 0
		}
		if still++; j.Completed != seen || j.Why != why {
			still, why = 0, j.Why
		}
		if still == StillFor {
			bar.Done()
			fmt.Fprintf(a.Stderr, "%s: %s\n", id, firstLine(why))
			bar, seen = a.Progress(id, j.Total), 0
		}
		bar.Add(j.Completed - seen)
		seen = j.Completed
		select {
		case <-ctx.Done():
			return j, fmt.Errorf("job %s goes on: %w", id, ctx.Err())
		case <-time.After(a.Poll):
		}
	}
}
