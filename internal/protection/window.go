package protection

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/jobs/mirror"
	"github.com/pegasuskv/pegasus/internal/retention"
)

// readWindowsFor bounds one reading of the indexes of older log. The next one continues where it stopped.
const readWindowsFor = readTimeout / 2

// windows is what a folder can restore of the times that its retention promises.
type windows struct {
	byID    map[int32]retention.Window
	unknown error
}

// promised is how far back a table is to be restorable. Only the part that is set as a duration is exact.
type promised struct{ reach, exact time.Duration }

// promisedIn returns how far back a folder is to restore each table that has a limited retention there.
func (f *facts) promisedIn(url string, m *mirrorJob) map[int32]promised {
	reach, origin, mirrors := map[int32]promised{}, url, f.mirrorJobs()
	for range mirrors { // originOf needs the folders, which are being read
		if i := slices.IndexFunc(mirrors, func(m mirrorJob) bool { return m.spec.To == origin }); i >= 0 {
			origin = mirrors[i].spec.From
		}
	}
	for _, p := range f.backupPlans() {
		spec := p.spec
		if m != nil {
			spec = create.Spec{KeepLast: m.spec.KeepLast, KeepSeconds: m.spec.KeepSeconds, Lock: m.spec.Lock}
		}
		if !mirror.Same(p.spec.To, origin) || spec.KeepLast == 0 && spec.KeepSeconds == 0 {
			continue
		}
		every, _ := retention.Pauses(p.Cron, time.Now())
		for _, t := range f.tables {
			if p.covers(t.Name) {
				old, promise := reach[t.ID], spec.Promise()
				reach[t.ID] = promised{max(old.reach, min(promise.Reach(every), time.Since(time.Unix(0, 0)))), max(old.exact, promise.Window)}
			}
		}
	}
	return reach
}

func (r *scanner) readWindows(ctx context.Context, s *store.Store, known *restore.Known, promises map[int32]promised) (w windows) {
	if len(promises) == 0 {
		r.past, r.shown = archive.Planner{}, nil
		return w
	}
	ctx, cancel := context.WithTimeout(ctx, readWindowsFor)
	defer cancel()
	r.past.Follow(&r.planner)
	w.byID, w.unknown = r.past.Windows(ctx, func(b archive.Backup) (archive.Query, time.Time, bool) {
		p, ok := promises[b.Table]
		q, _ := known.Query(archive.Query{Table: b.Table, Incarnation: b.Incarnation}) // the verdict states the doubt
		return q, time.Now().Add(-p.reach), ok && known.Incarnations[b.Table].Is(b.Incarnation)
	})
	if w.unknown == nil {
		w.unknown = r.addVanished(ctx, s, w.byID, promises)
	}
	return w
}

// addVanished adds the gap of a window whose first backups have gone without a trace, as with their manifests' copies.
// Only an earlier reading can show that.
func (r *scanner) addVanished(ctx context.Context, s *store.Store, all map[int32]retention.Window, promises map[int32]promised) error {
	shown := map[int32]time.Time{}
	findings := sync.OnceValues(func() ([]store.Finding, error) { return s.Findings(ctx, path.Dir(store.ManifestFile(""))) })
	for table, w := range all {
		first, from, exact := manifest.ID(w.First), r.shown[table], promises[table].exact
		if exact == 0 {
			continue
		}
		if shown[table] = w.Since; from.IsZero() || !from.Before(first.Time()) || time.Since(first.Time()) >= exact {
			continue
		}
		list, err := findings()
		if err != nil {
			return err
		}
		w.Gaps = slices.Insert(w.Gaps, 0, retention.Gap{
			From: from, To: first.Time(), Backup: w.First, Why: errors.New("the backups that it had of that time are gone"),
			Accepted: slices.ContainsFunc(list, func(f store.Finding) bool { return f.Accepts(table, from, first) }),
		})
		all[table], shown[table] = w, from
	}
	r.shown = shown
	return nil
}

// judge fails a table whose latest state can be restored, but not every promised time before it.
func (w windows) judge(r *admin.Recoverable, table int32) {
	own := w.byID[table]
	describe := func(gap *retention.Gap) string {
		return fmt.Sprintf("%s cannot restore the times from %s to %s, which its retention covers: %v", r.Folder, stamp(gap.From), stamp(gap.To), gap.Why)
	}
	switch gap := own.Broken(); {
	case r.State != admin.RecoverableOK:
		return
	case w.unknown != nil:
		r.State, r.Why = admin.RecoverableUnknown, "cannot check the times before the newest backup: "+w.unknown.Error()
	case gap != nil:
		r.State, r.Why = admin.RecoverableIncomplete, describe(gap)+"; put back what is missing, or accept the loss"
		r.Fix = command("backup", "accept-gap", r.Folder, gap.From.UTC().Format(time.RFC3339Nano), gap.Backup, "--table-id", fmt.Sprint(table))
	case len(own.Gaps) > 0:
		r.Warnings = append(r.Warnings, describe(&own.Gaps[len(own.Gaps)-1]))
	}
	r.Since = own.Since
}
