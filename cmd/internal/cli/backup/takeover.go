package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

// countWithin bounds the wait for a folder that only the nodes may be able to reach.
const countWithin = 10 * time.Second

// warnOfTakeover says how many backups in a folder a retention will delete that has not applied to them so
// far. origin is that of a mirror, and "" for a schedule. It is advice, and does not fail the command.
func warnOfTakeover(ctx context.Context, a *app.App, c app.Cluster, spec *create.Spec, url, origin string) {
	if spec.KeepLast == 0 && spec.KeepSeconds == 0 {
		return
	}
	p, _ := c.Protection(ctx)
	if !slices.ContainsFunc(p.Folders, func(d admin.BackupFolder) bool { return mirror.Same(d.URL, url) && d.State != admin.FolderMissing }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, countWithin)
	defer cancel()
	var coming []archive.Backup
	there, err := backupsIn(ctx, a, url)
	if origin == "" {
		there, coming = withNextRun(there, spec.Schedule, time.Now())
	} else if len(there) > 0 {
		coming, err = backupsIn(ctx, a, origin)
	}
	gone, ruleErr := unwanted(spec, there, coming, time.Now())
	if err := cmp.Or(err, ruleErr); err != nil {
		a.Warn(fmt.Sprintf("this retention may delete earlier scheduled backups in %s, which cannot be counted from here: %v", url, err))
	} else if len(gone) > 0 {
		a.Warn(fmt.Sprintf("keeping %s will DELETE %s in %s, and the log from %s to the oldest one that stays: "+
			"to avoid that, raise --keep or --keep-for, or choose another folder",
			keeps(spec), units.Plural(len(gone), "existing backup"), url, app.Stamp(gone[0].Time())))
	}
}

func backupsIn(ctx context.Context, a *app.App, url string) (all []archive.Backup, err error) {
	err = a.WithBackups(ctx, url, func(s *store.Store) error {
		p, err := archive.NewPlanner(ctx, s)
		if err == nil {
			all, _, err = p.Backups(ctx)
		}
		return err
	})
	return all, err
}

// withNextRun returns the backups of a schedule, and those that a run would add now.
func withNextRun(all []archive.Backup, schedule string, now time.Time) (own, next []archive.Backup) {
	own = slices.DeleteFunc(all, func(b archive.Backup) bool { return strings.TrimSuffix(b.Schedule, retention.ExtraSuffix) != schedule })
	id := manifest.NewID(now.UnixMicro())
	for _, copies := range archive.ByTable(own) {
		b := copies[len(copies)-1]
		b.ID = id
		b.Schedule = schedule
		b.Completed = now
		next = append(next, b)
	}
	return own, next
}

// unwanted returns the backups that a retention removes once others have come, oldest first.
func unwanted(spec *create.Spec, there, coming []archive.Backup, now time.Time) (gone []manifest.ID, _ error) {
	all := slices.Concat(there, coming)
	slices.SortStableFunc(all, func(x, y archive.Backup) int { return cmp.Compare(x.ID, y.ID) })
	rule := create.Retention{Worker: new(create.Worker), KeepLast: spec.KeepLast, KeepSeconds: spec.KeepSeconds, Lock: spec.Lock}
	wanted, err := rule.Wanted(all, now)
	for _, b := range there {
		if !wanted[b.ID] {
			gone = append(gone, b.ID)
		}
	}
	return slices.Compact(gone), err
}
