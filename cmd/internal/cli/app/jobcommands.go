package app

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/jobs/backlogjob"
)

// JobCommands builds the commands that every kind of job has.
type JobCommands struct {
	App     *App
	Parent  string   // the command that they belong to, such as "bulkload"
	Noun    string   // such as "bulk load"
	Kinds   []string // none: all jobs
	Example string   // the id of a job
}

// Show prints the job that args names, or the list of jobs if args is empty.
func (k JobCommands) Show(cmd *cobra.Command, args []string) error {
	return k.App.WithCluster(cmd, func(ctx context.Context, c Cluster) error {
		if len(args) == 0 {
			jobs, err := JobsOf(ctx, c, k.Kinds...)
			if err != nil {
				return err
			}
			return k.App.Out.Print(jobs)
		}
		j, err := c.Job(ctx, args[0])
		if err != nil {
			return err
		}
		return k.App.Out.Print(JobInfo(j))
	})
}

// Status returns the command "status [JOB]".
func (k JobCommands) Status() *cobra.Command {
	return &cobra.Command{
		Use: "status [JOB]", Aliases: []string{"ls", "show"}, Args: cobra.MaximumNArgs(1), RunE: k.Show,
		Short:   fmt.Sprintf("List %ss, newest first, or show one in detail", k.Noun),
		Example: fmt.Sprintf("  pegasus %s status\n  pegasus %[1]s status %s", k.Parent, k.Example),
	}
}

// Watch returns the command "watch [JOB]".
func (k JobCommands) Watch() *cobra.Command {
	return &cobra.Command{
		Use: "watch [JOB]", Aliases: []string{"wait"}, Args: cobra.MaximumNArgs(1),
		Annotations: map[string]string{Waits: "job"},
		Short:       fmt.Sprintf("Follow a %s until it ends (default: the newest)", k.Noun),
		Long: fmt.Sprintf(`Follow a %s until it ends. Exits with status 0 if it succeeded, and 1 if it failed or was
cancelled. Interrupting this command does not affect the %[1]s.`, k.Noun),
		Example: fmt.Sprintf("  pegasus %s watch\n  pegasus %[1]s watch %s --wait-timeout 1h", k.Parent, k.Example),
		RunE: func(cmd *cobra.Command, args []string) error {
			return k.App.WithCluster(cmd, func(ctx context.Context, c Cluster) error {
				if len(args) == 0 {
					jobs, err := JobsOf(ctx, c, k.Kinds...)
					if err != nil {
						return err
					}
					// A failover's companion runs until the failback, and must not hide the failover.
					jobs = slices.DeleteFunc(jobs, func(j admin.Job) bool { return j.Kind == backlogjob.Kind })
					if len(jobs) == 0 {
						return Preconditionf("there is no %s to watch: see pegasus job ls", k.Noun)
					}
					args = []string{jobs[0].ID}
				}
				j, err := k.App.WatchJob(ctx, c, args[0])
				if err != nil {
					return err
				}
				return k.App.Out.Print(JobInfo(j))
			})
		},
	}
}

// Cancel returns the command "cancel JOB". Its help ends with the effect of cancelling.
func (k JobCommands) Cancel(effect string) *cobra.Command {
	cmd := &cobra.Command{
		Use: "cancel JOB", Args: cobra.ExactArgs(1),
		Short:   fmt.Sprintf("Cancel a %s and clean up after it", k.Noun),
		Example: fmt.Sprintf(`  pegasus %s cancel %s --reason "wrong table" --wait`, k.Parent, k.Example),
	}
	cmd.Long = cmd.Short + ". " + effect
	dryRun := DryRunFlag(cmd)
	reason := cmd.Flags().String("reason", "", "reason to record in the job")
	wait := cmd.Flags().Bool("wait", false, "wait until the job has ended")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return k.App.WithCluster(cmd, func(ctx context.Context, c Cluster) error {
			j, err := c.Job(ctx, args[0])
			if err != nil {
				return err
			}
			if j.Decided && !j.Stoppable && !j.Ended() {
				return Preconditionf("%s job %s is past its point of no return, in state %s, and continues: follow it with pegasus job watch %[2]s",
					j.Kind, j.ID, j.State)
			}
			return k.App.Request(ctx, c, *dryRun, fmt.Sprintf("cancel %s job %s in state %s", j.Kind, j.ID, j.State), func(ctx context.Context) error {
				if err := c.CancelJob(ctx, j.ID, *reason); err != nil || !*wait {
					return err
				}
				j, err := k.App.FollowJob(ctx, c, j.ID)
				if err == nil && j.Phase == "done" {
					return Preconditionf("job %s completed before it could be cancelled: %s", j.ID, j.Why)
				}
				return err
			})
		})
	}
	return cmd
}
