package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/bytesize"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

const mirrorWithin, mirrorPoll = time.Minute, 100 * time.Millisecond

func newBackupMirrorCmd(a *app.App) *cobra.Command {
	return app.Group("mirror", "Keep a second copy of a backup folder current, with its log",
		newMirrorStartCmd(a), newMirrorStatusCmd(a), newMirrorStopCmd(a))
}

// runningMirror is a job of kind mirror.Kind.
type runningMirror struct {
	admin.Job
	spec mirror.Spec
}

// mirrors lists those that run, only to one folder if that is named.
func mirrors(ctx context.Context, c app.Cluster, to string) (all []runningMirror, _ error) {
	jobs, err := c.Jobs(ctx)
	for _, j := range jobs {
		if spec, is := mirror.SpecOf(j.Kind, j.Spec); is && !j.Ended() && (to == "" || mirror.Same(spec.To, to)) {
			all = append(all, runningMirror{j, spec})
		}
	}
	return all, err
}

func newMirrorStartCmd(a *app.App) *cobra.Command {
	var spec mirror.Spec
	var keepFor, every time.Duration
	var rate string
	var newFolder bool
	var lock app.LockFlag
	cmd := &cobra.Command{
		Annotations: map[string]string{app.Waits: "mirror"},
		Use:         "start FROM TO", Short: "Start mirroring a backup folder, or change the settings of a mirror", Args: cobra.ExactArgs(2),
		Long: `Start a job that copies the backups and the archived log of folder FROM to folder TO,
and runs until it is stopped. Both URLs are as the nodes see them. TO can be restored to a point in time
without FROM. Files are checked before they are copied and read back afterwards, and nothing is
removed from TO because FROM lacks it.

--keep and --keep-for apply to each schedule's backups in TO, whatever FROM keeps. Without either, all
are kept. Running the command again replaces the settings, and repairs TO from FROM at once. A --lock
stays until --lock 0.`,
		Example: `  pegasus backup mirror start hdfs://namenode:8020/backups/east s3://vault/east --keep-for 720h
  pegasus backup mirror start hdfs://namenode:8020/backups/east s3://vault/east --keep-for 720h --lock 336h`,
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		size, err := bytesize.Parse(rate)
		if err != nil {
			return app.Usagef("--rate: %v", err)
		}
		spec.From = args[0]
		spec.To = args[1]
		spec.BytesPerSecond = int64(size)
		spec.KeepSeconds, spec.EveryMS = int64((keepFor+time.Second-1)/time.Second), max(1, every.Milliseconds())
		if err := errors.Join(remote.Check(spec.From), remote.CheckWritable(spec.To), spec.Check()); err != nil {
			return app.Usagef("%v", err)
		} else if keepFor < 0 {
			return app.Usagef("--keep-for cannot be negative")
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			old, err := mirrors(ctx, c, spec.To)
			if err != nil {
				return err
			}
			if err := completeMirror(ctx, c, &spec, old, &lock, newFolder); err != nil {
				return err
			}
			for _, m := range old {
				mirrorSettings(&m.spec).reportChanges(a, mirrorSettings(&spec))
			}
			if len(old) == 0 || !mirror.Same(old[0].spec.From, spec.From) {
				warnOfTakeover(ctx, a, c, &mirrorSettings(&spec).Spec, spec.To, spec.From)
			}
			kept := keeps(&create.Spec{KeepLast: spec.KeepLast, KeepSeconds: spec.KeepSeconds})
			what := fmt.Sprintf("mirror %s to %s, keeping %s%s", spec.From, spec.To, kept, app.LockText(spec.Lock))
			if len(old) > 0 { // before it is stopped
				err := app.Precheck(ctx, c, func(ctx context.Context) error { return a.RunJob(ctx, c, mirror.Kind, &spec, false) })
				if err != nil {
					return fmt.Errorf("%w. The mirror continues with its earlier settings", err)
				}
			}
			return a.Request(ctx, c, *dryRun, what, func(ctx context.Context) error { return replaceMirror(ctx, a, c, old, &spec) })
		})
	}
	cmd.Flags().IntVar(&spec.KeepLast, "keep", 0, "keep the newest `N` backups of each schedule")
	cmd.Flags().DurationVar(&keepFor, "keep-for", 0, "recovery window: keep the backups of the last `TIME`, such as 720h, and the one before")
	cmd.Flags().DurationVar(&every, "every", mirror.DefaultEvery, "`TIME` between two looks for new files")
	cmd.Flags().StringVar(&rate, "rate", "0", "maximum `SIZE` of backups copied per second; 0 = the node's backup.bytes_per_second")
	cmd.Flags().BoolVar(&newFolder, "new-folder", false, "continue in the folder that is at TO now, or create one, although the mirror used another")
	lock.Add(cmd)
	return cmd
}

// completeMirror gives a spec what it inherits from the running mirror, if any. It spells the origin as
// the cluster knows it, so that a trailing slash does not make it another folder.
func completeMirror(ctx context.Context, c app.Cluster, spec *mirror.Spec, old []runningMirror, lock *app.LockFlag, newFolder bool) (err error) {
	for _, m := range old {
		spec.To, spec.Lock = m.spec.To, m.spec.Lock
		if !newFolder {
			spec.Folder = mirror.FolderOf(m.Data)
		}
	}
	if spec.Lock, err = lock.Period(spec.Lock, spec.To); err != nil {
		return err
	}
	p, err := c.Protection(ctx)
	for _, d := range p.Folders {
		if mirror.Same(d.URL, spec.From) {
			spec.From = d.URL
		}
	}
	return err
}

// replaceMirror brings the old settings back if the new ones are refused.
func replaceMirror(ctx context.Context, a *app.App, c app.Cluster, old []runningMirror, spec *mirror.Spec) error {
	if err := stopMirrors(ctx, a, c, old, "its settings were changed"); err != nil {
		return err
	}
	defer a.WarnOfBuckets(ctx, c, spec.To)
	ended, err := startMirror(ctx, a, c, spec)
	if !ended || len(old) == 0 {
		return err
	}
	before := old[0].spec
	before.Folder = mirror.FolderOf(old[0].Data)
	if _, undoErr := startMirror(ctx, a, c, &before); undoErr != nil {
		return fmt.Errorf("%w. The mirror is stopped, because its earlier settings fail too: %w", err, undoErr)
	}
	return fmt.Errorf("%w. The mirror continues with its earlier settings", err)
}

// startMirror waits until a new job runs. ended says that it does not, and never will.
func startMirror(ctx context.Context, a *app.App, c app.Cluster, spec *mirror.Spec) (ended bool, err error) {
	j, err := c.CreateJob(ctx, "", mirror.Kind, spec)
	if err != nil {
		return true, err
	}
	defer a.Waiting("opening the folders")()
	err = a.Await(ctx, mirrorPoll, mirrorWithin, func() (pending string, err error) {
		switch j, err = c.Job(ctx, j.ID); {
		case err == nil && !j.Ended() && mirror.Away(&j) != "":
			return "", fmt.Errorf("job %s has the new settings, but is waiting for the folders: %s", j.ID, mirror.Away(&j))
		case err != nil || j.State == mirror.Running && !j.Ended():
			return "", err
		case j.Ended():
			return "", fmt.Errorf("the mirror did not start: %s", j.Why)
		}
		return fmt.Sprintf("job %s has not started yet (%s): see pegasus backup status", j.ID, j.Why), nil
	})
	return j.Ended(), err
}

func stopMirrors(ctx context.Context, a *app.App, c app.Cluster, all []runningMirror, why string) error {
	for _, m := range all {
		if err := c.CancelJob(ctx, m.ID, why); err != nil {
			return err
		}
		err := a.Await(ctx, mirrorPoll, mirrorWithin, func() (string, error) {
			if j, err := c.Job(ctx, m.ID); err != nil || j.Ended() {
				return "", err
			}
			return fmt.Sprintf("job %s is still stopping: run this command again", m.ID), nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func newMirrorStopCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use: "stop TO", Short: "Stop a mirror, and keep what it has", Args: cobra.ExactArgs(1),
		Example: "  pegasus backup mirror stop s3://vault/east",
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
		all, err := mirrors(ctx, c, args[0])
		if err != nil {
			return err
		} else if len(all) == 0 || args[0] == "" {
			return app.Preconditionf("nothing is mirrored to %s: see pegasus backup status", args[0])
		}
		return a.Request(ctx, c, *dryRun, fmt.Sprintf("stop mirroring %s to %s", all[0].spec.From, all[0].spec.To), func(ctx context.Context) error {
			return stopMirrors(ctx, a, c, all, "the mirror was stopped")
		})
	})
	return cmd
}

// mirrorStatus is one mirror in `pegasus backup mirror status`.
type mirrorStatus struct {
	mirror.Spec
	Job    string          `json:"job"`
	Why    string          `json:"why"`
	Tables []mirroredTable `json:"tables"`
	Lacks  []string        `json:"lacks,omitempty"` // tables that its origin does not have

	healthy bool
}

type mirroredTable struct {
	Table string `json:"table"`
	admin.Recoverable
	Fixes []string `json:"fixes,omitempty"`
}

type mirrorList []mirrorStatus

func (l mirrorList) Table() render.Table {
	t := render.Table{
		Columns: []string{"FROM", "TO", "KEEP", "TABLE", "STATE", "LAG", "REACHES TO"}, Right: []int{5},
		Empty: "no folder is mirrored: pegasus backup mirror start FROM TO",
	}
	var notes []string
	for _, m := range l {
		kept := keeps(&create.Spec{KeepLast: m.KeepLast, KeepSeconds: m.KeepSeconds}) + app.LockText(m.Lock)
		notes = append(notes, fmt.Sprintf("%s: job %s: %s", m.To, m.Job, m.Why))
		if len(m.Lacks) > 0 {
			notes = append(notes, fmt.Sprintf("%s: it lacks the tables that are not backed up to its origin: %s", m.To, strings.Join(m.Lacks, ", ")))
		}
		if len(m.Tables) == 0 {
			t.Rows = append(t.Rows, []string{m.From, m.To, kept, "-", "no table", "-", "-"})
		}
		for _, one := range m.Tables {
			state, reached := "current", "-"
			if !one.Until.IsZero() {
				reached = app.Stamp(one.Until)
			}
			if why := one.Mirror.Problem; why != "" {
				state = "not current"
				notes = append(notes, strings.Join(append([]string{one.Table + ": the mirror " + why}, one.Fixes...), ": "))
			}
			t.Rows = append(t.Rows, []string{m.From, m.To, kept, one.Table, state, app.MirrorLag(one.Mirror), reached})
		}
	}
	t.Note = strings.Join(notes, "\n")
	return t
}

func statusOf(m *runningMirror, p *admin.Protection) mirrorStatus {
	s := mirrorStatus{Spec: m.spec, Job: m.ID, Why: m.Why, Tables: []mirroredTable{}, healthy: m.State == mirror.Running}
	for _, t := range p.Tables {
		r := p.RecoverableOf(t.TableID, m.spec.To)
		if r == nil || r.Mirror == nil {
			s.Lacks = append(s.Lacks, t.Table)
			continue
		}
		one := mirroredTable{Table: t.Table, Recoverable: *r}
		for _, problem := range t.Problems {
			if problem.OfMirror(m.spec.To) {
				one.Fixes = append(one.Fixes, problem.Fix)
			}
		}
		s.Tables, s.healthy = append(s.Tables, one), s.healthy && r.Mirror.Problem == ""
	}
	slices.SortFunc(s.Tables, func(x, y mirroredTable) int { return strings.Compare(x.Table, y.Table) })
	s.healthy = s.healthy && (len(s.Tables) > 0 || !m.Retrying()) && mirror.RetentionFailure(&m.Job) == ""
	return s
}

func newMirrorStatusCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use: "status [TO]", Aliases: []string{"ls"}, Short: "Show how far each table can be restored from a mirror", Args: cobra.MaximumNArgs(1),
		Long: `Show how far each table can be restored from a mirror, by the plan that a restore from
there would follow. LAG is how much further its origin reaches.

Exits with status 10 if a table cannot be restored from a mirror, its log lags by more than a minute
beyond --every, its retention fails, or either folder cannot be read.`,
		Example: "  pegasus backup mirror status",
		RunE: a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
			all, err := mirrors(ctx, c, strings.Join(args, ""))
			if err != nil {
				return err
			} else if len(all) == 0 && len(args) > 0 {
				return app.Preconditionf("nothing is mirrored to %s: pegasus backup mirror start FROM TO", args[0])
			}
			p, err := a.AwaitProtection(ctx, c, func(url string) bool {
				return slices.ContainsFunc(all, func(m runningMirror) bool { return m.spec.From == url || m.spec.To == url })
			})
			if err != nil {
				return err
			}
			list := mirrorList{}
			for i := range all {
				list = append(list, statusOf(&all[i], &p))
			}
			if err := a.Out.Print(list); err != nil || !slices.ContainsFunc(list, func(s mirrorStatus) bool { return !s.healthy }) {
				return err
			}
			return app.ErrUnhealthy
		}),
	}
}
