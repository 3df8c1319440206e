package mirror

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// failedAgain is how long a backup whose copy has failed gives way to older ones.
const failedAgain = time.Minute

// backups copies the backups of a folder, and applies the mirror's retention.
type backups struct {
	*run
	m, metered  store.Mirror
	retention   create.Retention
	now         time.Time // for retention, as of the last survey
	orphanBytes int64     // as of the last retention

	origin, mirror archive.Planner
	// skipped have been tried since the folders were last compared in full, with the error if any.
	skipped map[manifest.ID]error
	locked  map[manifest.ID]bool
}

// followBackups works until a folder fails.
func (r *run) followBackups(ctx context.Context, m, metered store.Mirror) error {
	b := &backups{
		run: r, m: m, metered: metered,
		retention: create.Retention{Worker: r.Backups, KeepLast: r.spec.KeepLast, KeepSeconds: r.spec.KeepSeconds, Lock: r.spec.Lock},
		origin:    archive.Planner{Incremental: true}, mirror: archive.Planner{Incremental: true},
		skipped: map[manifest.ID]error{}, locked: map[manifest.ID]bool{},
	}
	var present recognizers
	var seen, kept []manifest.ID // of the origin and of the mirror
	var due time.Time
	for {
		if err := present.check(ctx, &m); err != nil {
			return err
		}
		ids, err := m.From.Backups(ctx)
		if err != nil {
			return err
		}
		own, err := m.To.Backups(ctx)
		if err != nil {
			return err
		}
		lost := func(id manifest.ID) bool { _, found := slices.BinarySearch(own, id); return !found }
		if time.Now().After(due) || !slices.Equal(ids, seen) || slices.ContainsFunc(kept, lost) {
			clear(b.skipped)
			again, err := b.catchUp(ctx)
			if err != nil {
				return err
			}
			seen = ids
			kept = b.held()
			due = time.Now().Add(again)
		}
		if err := retry.Sleep(ctx, r.spec.Every()); err != nil {
			return err
		}
	}
}

// held lists the backups that the mirror had at the last survey, and those that were copied before it.
func (b *backups) held() []manifest.ID {
	ids := slices.Clone(b.mirror.IDs())
	for id, err := range b.skipped {
		if err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// catchUp copies backups, the newest first, and returns when to look again at the latest. Retention
// comes both first, so that a full mirror makes room, and last.
func (b *backups) catchUp(ctx context.Context) (again time.Duration, _ error) {
	for first := true; ; first = false {
		wanted, horizon, err := b.survey(ctx)
		if err != nil {
			return 0, err
		}
		next, err := b.next(ctx, wanted)
		if err != nil {
			return 0, err
		}
		if first || next == nil {
			b.horizon.Store(horizon) // the log is then compared in full too
			if err := b.tidy(ctx, wanted, horizon); next == nil {
				return b.rest(ctx, err), nil
			}
		}
		b.skipped[next[0].ID] = b.copy(ctx, next)
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
	}
}

// rest reports what is left undone, and returns when to try that again.
func (b *backups) rest(ctx context.Context, trouble error) time.Duration {
	again, newest := recheckEvery, manifest.ID("")
	if trouble != nil {
		again = failedAgain
	}
	for id, err := range b.skipped {
		if err != nil && !ofOrigin(err) {
			again = failedAgain
		}
		if err != nil && id > newest {
			newest, trouble = id, err
		}
	}
	said := "waiting for new backups and log"
	if hold := b.retention.Hold(); hold.OnlyBytes > 0 {
		said += "; warning: " + hold.Warnings(b.spec.To)[0]
	}
	for _, text := range retention.OrphanWarnings(b.spec.To, b.orphanBytes) {
		said += "; warning: " + text
	}
	b.h.Progress(0, 0, "bytes", said)
	_ = b.report(ctx, 1, trouble)
	return again
}

// ofOrigin reports whether a backup cannot be copied until somebody repairs it or adds its key.
func ofOrigin(err error) bool {
	causes := []error{store.ErrDamaged, manifest.ErrInvalid, blob.ErrCorrupt, store.ErrNoKey, store.ErrNoBackup}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// survey returns the tables of the backups in either folder that the mirror should have, oldest first.
func (b *backups) survey(ctx context.Context) ([]archive.Backup, *archive.Horizon, error) {
	if err := errors.Join(b.origin.Refresh(ctx, b.m.From), b.mirror.Refresh(ctx, b.m.To)); err != nil {
		return nil, nil, err
	}
	all, _, err := b.mirror.Backups(ctx)
	if err != nil {
		return nil, nil, err
	}
	theirs, _, err := b.origin.Backups(ctx)
	if err != nil {
		return nil, nil, err
	}
	all = append(all, theirs...)
	order := func(x, y archive.Backup) int { return cmp.Or(cmp.Compare(x.ID, y.ID), cmp.Compare(x.Table, y.Table)) }
	slices.SortStableFunc(all, order)
	all = slices.CompactFunc(all, func(x, y archive.Backup) bool { return order(x, y) == 0 })
	if b.now, err = b.clock(ctx); err != nil {
		return nil, nil, err
	}
	wanted, err := b.retention.Wanted(all, b.now)
	if err != nil {
		return nil, nil, err
	}
	all = slices.DeleteFunc(all, func(x archive.Backup) bool { return !wanted[x.ID] })
	horizon, err := archive.MirrorHorizon(ctx, b.m.From, b.m.To, all)
	return all, horizon, err
}

// clock is retention.Now by both storages. The origin's lets a full mirror make room.
func (b *backups) clock(ctx context.Context) (time.Time, error) {
	var stored time.Time
	for s, ids := range map[*store.Store][]manifest.ID{b.m.From: b.origin.IDs(), b.m.To: b.mirror.IDs()} {
		for _, id := range slices.Backward(ids) {
			info, err := s.StatManifest(ctx, id)
			if err != nil && !errors.Is(err, store.ErrNoBackup) {
				return stored, err
			} else if info.Modified.After(stored) {
				stored = info.Modified
			}
			if id.Time().Before(time.Now()) { // else a wrong clock has put it last
				break
			}
		}
	}
	return retention.Now(time.Now(), stored), nil
}

// next returns the tables of the newest backup that the origin has, and the mirror cannot restore.
func (b *backups) next(ctx context.Context, wanted []archive.Backup) ([]archive.Backup, error) {
	for _, t := range slices.Backward(wanted) {
		if _, tried := b.skipped[t.ID]; tried || !slices.Contains(b.origin.IDs(), t.ID) {
			continue
		}
		plan, err := b.mirror.Plan(ctx, archive.Query{Table: t.Table, At: archive.Newest, NoLog: true, Backup: t.ID})
		if err != nil {
			return nil, err
		}
		if plan.Refusal != nil {
			return slices.DeleteFunc(slices.Clone(wanted), func(o archive.Backup) bool { return o.ID != t.ID }), nil
		}
	}
	return nil, nil
}

// copy copies the backup of some tables.
func (b *backups) copy(ctx context.Context, tables []archive.Backup) error {
	id, total := tables[0].ID, int64(0)
	findings, err := b.m.From.Findings(ctx, "backups")
	if err != nil {
		return err
	}
	for _, t := range tables {
		total += t.Bytes
		if slices.Contains(findings, store.ManifestFinding(id, t.Table)) {
			return fmt.Errorf("backup %s is not copied: the rows of table %s were found %w", id, t.Name, store.ErrDamaged)
		}
	}
	var done atomic.Int64
	progress := func(bytes int64) { b.h.Progress(done.Add(bytes), total, "bytes", "copying backup "+string(id)) }
	progress(0)
	if err := b.metered.Backup(ctx, id, store.UploadOptions{Progress: progress}); err != nil {
		return err
	}
	delete(b.locked, id)
	return errors.Join(b.lock(ctx, tables[0]), b.Stored(ctx, b.spec.To, b.m.To.Identity()))
}

func (b *backups) lock(ctx context.Context, t archive.Backup) error {
	if b.locked[t.ID] || b.spec.Lock == 0 {
		return nil
	}
	err := b.m.LockBackup(ctx, t.ID, t.Completed)
	b.locked[t.ID] = err == nil
	return err
}

// tidy applies the retention, and completes the locks of a run that was killed or had a shorter period.
func (b *backups) tidy(ctx context.Context, wanted []archive.Backup, horizon *archive.Horizon) (err error) {
	for _, t := range wanted {
		if slices.Contains(b.mirror.IDs(), t.ID) {
			err = cmp.Or(err, b.lock(ctx, t))
		}
	}
	if b.spec.KeepLast == 0 && b.spec.KeepSeconds == 0 {
		return err
	}
	failure := b.retire(ctx, horizon)
	return cmp.Or(failure, err, b.saveOutcome(ctx, failure))
}

func (b *backups) retire(ctx context.Context, horizon *archive.Horizon) error {
	if err := b.checkWriter(); err != nil {
		return err
	}
	if err := b.retention.Apply(ctx, b.m.To, &b.mirror, b.now); err != nil {
		return err
	}
	// The horizon is from before that, so the log of those backups goes the next time.
	retired, err := horizon.Retire(ctx, b.m.To, false)
	if err != nil {
		return err
	}
	swept, err := b.m.To.Sweep(ctx, false)
	b.orphanBytes = retired.OrphanBytes + swept.OrphanBytes
	return err
}

// saveOutcome leaves a failure of the retention in the job's data, for statuses.
func (b *backups) saveOutcome(ctx context.Context, failure error) error {
	var data saved
	if err := json.Unmarshal(b.h.Data(), &data); err != nil {
		return err
	}
	before := data.Failure
	data.Failure = ""
	if failure != nil && !errors.Is(failure, store.ErrPinned) { // a restore has only delayed it
		data.Failure = failure.Error()
	}
	if data.Failure == before || ctx.Err() != nil {
		return nil
	}
	return b.h.Enter(ctx, Running, forever, "applying the retention", data)
}
