package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// Survey describes a folder to the retention rule, and answers its questions with restore plans.
type Survey struct {
	retention.Folder
	// Backups has an element for each of Copies.
	Backups []Backup
	// Live returns a table's history in its cluster, and the partitions that have not reported theirs. It may be nil.
	Live func(table int32) (_ Live, silent []int32)

	planner  *Planner // nil = the backups count as intact
	segments []named  // an element for each of Log
	damaged  []error  // of Unreadable
}

// SurveyOf describes some backups, oldest first, without their folder.
func SurveyOf(backups []Backup) *Survey {
	type copyID struct {
		backup manifest.ID
		table  int32
	}
	tables := map[copyID]int{}
	for table, copies := range ByTable(backups) {
		for _, b := range copies {
			tables[copyID{b.ID, b.Table}] = table
		}
	}
	v := &Survey{Backups: backups}
	for _, b := range backups {
		schedule, extra := strings.CutSuffix(b.Schedule, retention.ExtraSuffix)
		extra = extra || time.Until(b.ID.Time()) > retention.Slack // a wrong clock must not use up the count
		v.Copies = append(v.Copies, retention.Copy{
			Backup: string(b.ID), Schedule: schedule, Extra: extra, Cut: b.ID.Time(), Completed: b.Completed, Keys: b.KeyIDs,
			Table: tables[copyID{b.ID, b.Table}], TableID: b.Table,
		})
	}
	return v
}

// Survey refreshes the planner, and describes its folder.
func (p *Planner) Survey(ctx context.Context, s *store.Store) (*Survey, error) {
	v, err := p.surveyBackups(ctx, s, nil)
	if err != nil {
		return nil, err
	}
	if v.segments, err = listAll(ctx, s, &p.Catalog.dirs, anyFile); err != nil {
		return nil, err
	}
	for _, segment := range v.segments {
		v.Log = append(v.Log, retention.Piece{TableID: segment.table, End: segment.to.Time(), Bytes: segment.ownBytes()})
	}
	return v, nil
}

// surveyBackups includes those that a mirror has yet to copy. It reads pins first: what a job commits
// meanwhile is in one of the two.
func (p *Planner) surveyBackups(ctx context.Context, s *store.Store, coming []Backup) (*Survey, error) {
	pins, err := s.Pins(ctx)
	if err != nil {
		return nil, err
	}
	missing, err := s.Missing(ctx)
	if err != nil {
		return nil, err
	}
	misnamed, unknown := s.Misnamed(ctx)
	for _, m := range misnamed { // they keep their log and keys like manual backups (store.B7)
		m.Schedule = ""
		coming = slices.Concat(coming, backupsOf(m))
	}
	missing = only(missing, func(id manifest.ID) bool {
		return !slices.ContainsFunc(coming, func(b Backup) bool { return b.ID == id })
	})
	copies, err := copiesOf(ctx, s, missing) // they expire like damaged backups, but are not counted (store.B8)
	if err != nil && !errors.Is(err, manifest.ErrInvalid) {
		return nil, err
	}
	coming, unknown = slices.Concat(coming, copies), cmp.Or(unknown, err, s.CheckClaimed(ctx))
	if err := p.Refresh(ctx, s); err != nil {
		return nil, err
	}
	released, err := s.LogReleased(ctx)
	if err != nil {
		return nil, err
	}
	all, errs, err := p.backupsByID(ctx)
	if err != nil {
		return nil, err
	}
	all = append(all, only(coming, func(b Backup) bool { return !slices.Contains(p.ids, b.ID) })...)
	slices.SortStableFunc(all, func(a, b Backup) int { return cmp.Compare(a.ID, b.ID) })
	v := SurveyOf(all)
	v.Making, v.planner = makingSince(pins), p
	for i, b := range all {
		v.Copies[i].Extra = v.Copies[i].Extra || slices.Contains(missing, b.ID)
		v.Copies[i].LogReleased = released[b.ID]
		v.Copies[i].Pinned = slices.ContainsFunc(pins, func(p manifest.Pin) bool { return slices.Contains(p.Backups, b.ID) })
	}
	if unknown != nil { // all log stays, and a mirror goes on copying
		v.Unreadable, v.damaged = []time.Time{{}}, []error{unknown}
	}
	for i, err := range errs {
		if err != nil {
			v.Unreadable, v.damaged = append(v.Unreadable, p.ids[i].Time()), append(v.damaged, err)
		}
	}
	return v, nil
}

// makingSince returns the earliest cut of the backups that are being made.
func makingSince(pins []manifest.Pin) time.Time {
	making := time.Now().UnixMilli()
	for _, p := range pins {
		making = min(making, p.CreatedUnixMs)
	}
	return time.UnixMilli(making)
}

// Decide is retention.Decide. It fails if the folder could not answer a question.
func (v *Survey) Decide(ctx context.Context, promises map[string]retention.Promise, now time.Time) (*retention.Plan, error) {
	var failed error
	folder := v.Folder
	if v.planner != nil {
		folder.State = func(i int) retention.State {
			state, err := v.stateOf(ctx, v.Backups[i])
			failed = cmp.Or(failed, err)
			return state
		}
		folder.Leads = func(from, to int) bool {
			b := v.Backups[from]
			live, _ := v.live(b.Table)
			plan, err := v.planner.Plan(ctx, Query{Table: b.Table, Backup: b.ID, At: v.Backups[to].At(), Exact: true, Live: live})
			failed = cmp.Or(failed, err)
			return err == nil && plan.Refusal == nil && !plan.Abandoned
		}
	}
	plan := retention.Decide(folder, promises, now)
	if err := errors.Join(failed, ctx.Err()); err != nil {
		return nil, err
	}
	return plan, nil
}

func (v *Survey) live(table int32) (_ Live, silent []int32) {
	if v.Live == nil {
		return nil, nil
	}
	return v.Live(table)
}

func (v *Survey) stateOf(ctx context.Context, b Backup) (retention.State, error) {
	live, silent := v.live(b.Table)
	if abandoned, err := v.planner.Abandoned(ctx, b, live); err != nil || abandoned || len(silent) > 0 {
		return retention.Lost, err
	}
	if _, why, err := v.planner.usable(ctx, b, &Query{}); why != nil || err != nil {
		return retention.Damaged, err
	}
	return retention.Intact, nil
}

// Keys returns the IDs of the keys that the folder's backups and log need, each with the time of the
// newest data that it encrypts. It reads every manifest and every index. The error wraps
// manifest.ErrInvalid or ErrDamaged if one of them does not say; the result is then incomplete.
func (p *Planner) Keys(ctx context.Context) (map[string]time.Time, error) {
	v, err := p.Survey(ctx, p.store)
	if err != nil {
		return nil, err
	}
	for from := 0; from < len(v.segments); from += indexesAtOnce {
		batch := make([]segmentState, min(indexesAtOnce, len(v.segments)-from))
		for i := range batch {
			batch[i].named = v.segments[from+i]
		}
		damage, err := new(Coverage).readIndexes(ctx, p.store, batch)
		if err != nil {
			return nil, err
		}
		for i := range batch {
			v.damaged = append(v.damaged, damage[i])
			if damage[i] == nil {
				v.Log[from+i].Key = batch[i].index.KeyID
			}
		}
	}
	v.Making = time.Time{} // a destroyed key is final, so all log counts until it is really deleted
	plan, err := v.Decide(ctx, nil, time.Now())
	if err != nil {
		return nil, err
	}
	if err := errors.Join(v.damaged...); err != nil {
		return plan.Keys, err
	}
	found, err := p.store.Sweep(ctx, true)
	if err == nil && found.OrphanBytes > 0 {
		err = fmt.Errorf("the keys of some objects are unknown: %s", retention.OrphanWarnings(p.store.String(), found.OrphanBytes)[0])
	}
	return plan.Keys, err
}
