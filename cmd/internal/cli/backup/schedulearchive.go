package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

const (
	archivesWithin = 90 * time.Second
	archivesPoll   = 300 * time.Millisecond
	archivesNote   = 30 * time.Second // between reports of what the command waits for
)

func archiveText(spec *create.Spec) string {
	if spec.Archive {
		return ", with their log"
	} else if spec.NoLog {
		return ", keeping no log"
	}
	return ""
}

// inherit keeps the settings of a schedule that protect its tables, unless their flags are given. It
// spells each folder as its archives do, so that a trailing slash starts no second ones.
func (b *backupFlags) inherit(ctx context.Context, cmd *cobra.Command, c app.Cluster, old create.Spec) (err error) {
	if b.spec.Lock, err = b.lock.Period(old.Lock, b.to...); err != nil {
		return err
	}
	if !cmd.Flags().Changed("archive") {
		b.spec.Archive = old.Archive
	}
	if !b.spec.Archive {
		return nil
	}
	archives, err := app.Archives(ctx, c, "")
	for i, to := range b.to {
		for j := range archives {
			if url := app.ArchiveFolder(&archives[j]); mirror.Same(url, to) {
				b.to[i] = url
			}
		}
	}
	b.spec.To = b.to[0]
	return err
}

// settleArchives runs after a schedule was set, which was old before.
func (b *backupFlags) settleArchives(ctx context.Context, a *app.App, c app.Cluster, old schedulePair, wait bool) error {
	noteLeftArchives(ctx, a, c, old)
	if !b.spec.Archive { // else the wait below tells
		b.warnOfAbsent(ctx, a, c)
		return nil
	}
	if err := b.lowerLocks(ctx, c, specOf(old.first)); err != nil {
		return fmt.Errorf("the schedule was set, but its archives keep their longer lock; change it with pegasus archive start: %w", err)
	}
	if old.first != nil && old.first.Paused != "" {
		paused := "the schedule was set, but is paused, and protects no further tables until: pegasus backup schedule resume " + old.first.Name
		if wait {
			return app.Preconditionf("%s", paused)
		}
		fmt.Fprintln(a.Stderr, "pegasus:", paused)
		return nil
	}
	limit := archivesWithin
	if wait {
		limit = 0
	}
	done := a.Waiting("waiting for the log archives")
	noted := time.Now()
	err := a.Await(ctx, archivesPoll, limit, func() (string, error) {
		pending, err := b.pendingArchive(ctx, c, wait)
		if pending != "" && time.Since(noted) >= archivesNote {
			fmt.Fprintln(a.Stderr, "pegasus:", quote.Printable(pending))
			noted = time.Now()
		}
		return pending, err
	})
	done()
	if err != nil || !wait {
		return err
	}
	return b.replaceLostBases(ctx, a, c)
}

// replaceLostBases backs up the tables that had their first backup, but that a folder cannot restore now.
func (b *backupFlags) replaceLostBases(ctx context.Context, a *app.App, c app.Cluster) error {
	p, err := a.AwaitProtection(ctx, c, func(url string) bool { return slices.Contains(b.to, url) })
	if err != nil {
		return err
	}
	lost := []string{admin.RecoverableNeedsBackup, admin.RecoverableDamaged, admin.RecoverableNeedsKey}
	for _, to := range b.to {
		spec := create.Spec{
			To: to, BytesPerSecond: b.spec.BytesPerSecond, Schedule: b.spec.Schedule, Lock: b.spec.Lock,
			Archive: true, First: true, Settings: b.spec.All,
		}
		for _, t := range p.Tables {
			if r := p.RecoverableOf(t.TableID, to); r != nil && b.covers(t.Table) && slices.Contains(lost, r.State) {
				spec.Tables = append(spec.Tables, t.Table)
			}
		}
		if len(spec.Tables) == 0 {
			continue
		}
		j, err := c.CreateJob(ctx, "", create.Kind, &spec)
		if err == nil {
			j, err = a.FollowJob(ctx, c, j.ID)
		}
		if err != nil {
			return err
		} else if j.Phase != "done" {
			return fmt.Errorf("the schedule was set, but job %s %s: %s", j.ID, j.Phase, j.Why)
		}
	}
	return nil
}

// lowerLocks passes a shorter period on to the archives that had the schedule's. The control plane only
// raises locks, because an archive may have got a longer one on purpose.
func (b *backupFlags) lowerLocks(ctx context.Context, c app.Cluster, old create.Spec) error {
	if !old.Archive || b.spec.Lock >= old.Lock {
		return nil
	}
	archives, err := app.Archives(ctx, c, "")
	for i := 0; i < len(archives) && err == nil; i++ {
		s := &archives[i]
		var config archive.Config
		if s.Live() && b.covers(s.Table) && json.Unmarshal(s.Config, &config) == nil && slices.Contains(b.to, config.To) && config.Lock == old.Lock {
			config.Lock = b.spec.Lock
			s.Config, _ = json.Marshal(config) // plain fields
			err = c.PutStream(ctx, s.Table, s.LinkStream)
		}
	}
	return err
}

func (b *backupFlags) covers(table string) bool {
	return b.spec.All || slices.Contains(b.spec.Tables, table)
}

// pendingArchive describes a table that is not archived yet, or not backed up if that is awaited. The
// error is that of a first backup which has failed.
func (b *backupFlags) pendingArchive(ctx context.Context, c app.Cluster, backedUp bool) (pending string, _ error) {
	tables, err := c.Tables(ctx, false)
	if err != nil {
		return "", err
	}
	archives, err := app.Archives(ctx, c, "")
	if err != nil {
		return "", err
	}
	for _, t := range tables {
		for _, to := range b.to {
			ready := func(s admin.Stream) bool {
				return s.TableID == t.ID && app.ArchiveFolder(&s) == to && archive.LockOf(s.Config) >= b.spec.Lock &&
					(s.BackedUp || !backedUp && s.Started())
			}
			if t.Status == "available" && b.covers(t.Name) && !slices.ContainsFunc(archives, ready) {
				doing, err := b.firstBackup(ctx, c, t.Name, to)
				return fmt.Sprintf("the schedule was set, and is still starting to protect table %s: %s", t.Name,
					cmp.Or(doing, "see pegasus cluster protection")), err
			}
		}
	}
	return "", nil
}

// firstBackup describes a table's running first backup, if any. The error says why one has failed since the schedule was set.
func (b *backupFlags) firstBackup(ctx context.Context, c app.Cluster, table, to string) (doing string, _ error) {
	set, err := findSchedule(ctx, c, b.spec.Schedule)
	if err != nil {
		return "", err
	} else if set.first == nil || set.first.Paused != "" {
		return "", fmt.Errorf("schedule %s was paused or removed while this command was waiting for it", b.spec.Schedule)
	}
	jobs, err := c.Jobs(ctx)
	for _, j := range jobs { // newest first
		var spec create.Spec
		if j.Kind != create.Kind || json.Unmarshal(j.Spec, &spec) != nil || !spec.First || spec.To != to || spec.Lock != b.spec.Lock ||
			!slices.Contains(spec.Tables, table) {
			continue
		}
		if !j.Ended() {
			doing = fmt.Sprintf("job %s: %s", j.ID, j.Why)
		} else if j.Phase != "done" && j.CreateUnix >= set.first.DoneUnix {
			return "", fmt.Errorf("the schedule was set, but cannot protect table %s: job %s %s: %s. It keeps trying: "+
				"fix the cause, or set it again with other settings", table, j.ID, j.Phase, j.Why)
		}
		break
	}
	return doing, err
}

// noteLeftArchives names the archives of a schedule, as it was, that no schedule looks after now. It is
// advice, and does not fail the command.
func noteLeftArchives(ctx context.Context, a *app.App, c app.Cluster, old schedulePair) {
	now, err := c.Schedules(ctx)
	archives, _ := app.Archives(ctx, c, "")
	for _, spec := range []create.Spec{specOf(old.first), specOf(old.second)} {
		kept := slices.ContainsFunc(now, func(s admin.Schedule) bool { return specOf(&s).Archive && specOf(&s).To == spec.To })
		runs := slices.ContainsFunc(archives, func(s admin.Stream) bool { return app.ArchiveFolder(&s) == spec.To })
		if err == nil && spec.Archive && runs && !kept {
			fmt.Fprintf(a.Stderr, "pegasus: the log archives in %s continue. To stop them: pegasus archive stop --all --to %s\n",
				spec.To, quote.Word(spec.To))
			all, _ := mirrors(ctx, c, "")
			for _, m := range all {
				if m.spec.From == spec.To {
					fmt.Fprintf(a.Stderr, "pegasus: the mirror in %s still follows that folder, and will lack new tables\n", m.spec.To)
				}
			}
		}
	}
}
