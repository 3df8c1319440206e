package protection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

// readWindowsFor bounds one reading of the indexes of older log. The next one continues where it stopped.
const readWindowsFor = readTimeout / 2

// unlimitedReach is how far back a folder is checked that keeps everything. Memory grows with it.
const unlimitedReach = 35 * 24 * time.Hour

var errLeaderChanged = errors.New("the control plane's leader has changed")

// windows is what a folder can restore of the times that its retention promises.
type windows struct {
	byID     map[int32]retention.Window
	promises map[int32]promised
	lives    retention.Lives
	newest   map[int32]archive.Backup // of the live tables
	unknown  error
}

// promised is how far back a table is to be restorable. Only the part that is set as a duration is exact.
type promised struct {
	reach, exact time.Duration
	atOrigin     time.Duration // the reach of the schedules themselves
	inherits     bool          // a mirror may have gaps from its origin
	archived     bool          // more log is to come
}

// reachOf returns how far back a promise is checked.
func reachOf(promise retention.Promise, cron string) time.Duration {
	if promise.KeepsAll() {
		return max(unlimitedReach, promise.Lock)
	}
	every, _ := retention.Pauses(cron, time.Now())
	return min(promise.Reach(every), time.Since(time.Unix(0, 0)))
}

// promisedIn returns how far back a folder is to restore each table that a schedule covers, by its name or by one in
// its backups. retention.AllTables has the promise for dropped tables.
func (f *facts) promisedIn(url string, m *mirrorJob, backups map[int32][]archive.Backup) map[int32]promised {
	reach, origin := map[int32]promised{}, f.originOf(url)
	archived := map[int32]bool{}
	for i := range f.streams {
		if to, is := archiveFolder(&f.streams[i]); is && f.streams[i].Out.State != admin.StreamNoTable && mirror.Same(to, origin) {
			archived[f.streams[i].TableID] = true
		}
	}
	for _, p := range f.backupPlans() {
		spec := p.spec
		if m != nil {
			spec = create.Spec{KeepLast: m.spec.KeepLast, KeepSeconds: m.spec.KeepSeconds, Lock: m.spec.Lock}
		}
		if p.spec.NoLog || !mirror.Same(p.spec.To, origin) {
			continue
		}
		promise := spec.Promise()
		back, atOrigin := reachOf(promise, p.Cron), reachOf(p.spec.Promise(), p.Cron)
		covered := func(b archive.Backup) bool { return p.covers(b.Name) }
		for _, t := range append(slices.Clip(f.tables), admin.Table{ID: retention.AllTables}) {
			if old := reach[t.ID]; t.ID == retention.AllTables || p.covers(t.Name) || slices.ContainsFunc(backups[t.ID], covered) {
				reach[t.ID] = promised{
					reach: max(old.reach, back), exact: max(old.exact, promise.Window), atOrigin: max(old.atOrigin, atOrigin),
					inherits: m != nil && f.info.ClusterVersion >= metaapi.Version5, archived: archived[t.ID],
				}
			}
		}
	}
	return reach
}

func (r *scanner) readWindows(
	ctx context.Context, s *store.Store, known *restore.Known, promises map[int32]promised, url, origin string, control Notes,
) windows {
	w := windows{promises: promises, lives: retention.Lives{}, newest: map[int32]archive.Backup{}}
	notes, leads := control.FolderNotes()
	if !leads {
		w.unknown = errLeaderChanged
		return w
	}
	shown, _ := notes.ShownOf(url, s.Identity())
	maps.Copy(w.lives, shown.Dropped)
	for key, life := range shown.Live {
		if _, exists := known.Incarnations[life.Table]; !exists && life.End > w.lives[key].End {
			w.lives[key] = life
		}
	}
	for key, life := range notes.Shown[origin].Dropped { // a mirror may have no trace of the table
		if origin != url && life.End > w.lives[key].End {
			life.First = w.lives[key].First // the origin's oldest backup may expire before it is copied
			w.lives[key] = life
		}
	}
	reading, cancel := context.WithTimeout(ctx, readWindowsFor)
	defer cancel()
	r.past.Follow(&r.planner)
	w.byID, w.unknown = r.past.Windows(reading, w.lives, func(b archive.Backup) (archive.Query, time.Time, bool) {
		q, _ := known.Query(archive.Query{Table: b.Table, Incarnation: b.Incarnation}) // the verdict states the doubt
		live, exists := known.Incarnations[b.Table]
		if exists && live.Is(b.Incarnation) {
			w.newest[b.Table] = b
			return q, time.Now().Add(-cmp.Or(promises[b.Table].reach, unlimitedReach)), true
		}
		if ends := shown.LogEnds[b.Table]; !exists && len(ends) > 0 {
			w.lives.Extend(b.Table, b.Incarnation.Created, b.Name, slices.Max(ends))
		}
		if p, isPromised := promises[retention.AllTables]; isPromised {
			return q, time.Now().Add(-p.reach), false
		}
		return q, time.Time{}, false
	})
	all, promised := promises[retention.AllTables]
	since, unchecked := time.Now().Add(-cmp.Or(all.reach, unlimitedReach)), w.unknown == nil && len(w.byID) == 0
	maps.DeleteFunc(w.lives, func(_ string, l retention.Life) bool {
		_, live := known.Incarnations[l.Table]
		return live || unchecked && l.End <= since.UnixMicro()
	})
	if unchecked && promised { // all backups may be gone
		w.byID[retention.AllTables] = retention.Window{Start: since}
	}
	for table, own := range w.byID {
		if p, isPromised := promises[table]; isPromised && !p.archived {
			own.GiveUp()
			w.byID[table] = own
		}
	}
	if w.unknown == nil {
		w.unknown = w.addVanished(ctx, s, url, origin, control)
	}
	return w
}

// addVanished adds the gap of a window whose first backups have gone without a trace, as with their manifests' copies.
// Only an earlier reading can show that, so the control plane stores each window before a status shows it.
func (ws windows) addVanished(ctx context.Context, s *store.Store, url, origin string, control Notes) error {
	notes, leads := control.FolderNotes()
	if !leads {
		return errLeaderChanged
	}
	old, seen := notes.ShownOf(url, s.Identity())
	shown := retention.Shown{Identity: s.Identity(), Tables: map[int32]retention.Start{}, Dropped: ws.lives, Live: retention.Lives{}}
	shown.Copied = old.Inherit(ws.ofMirror(time.UnixMilli(s.Root().CreatedUnixMs)), seen)
	wasLive := map[int32]bool{}
	for _, life := range ws.lives {
		wasLive[life.Table] = true
	}
	for table, start := range old.Tables { // a promise returns when a mirror is restarted or a table is recalled
		_, live := ws.byID[table]
		if _, isPromised := ws.promises[table]; !isPromised && (live || wasLive[table] || time.Since(time.UnixMicro(start.UnixMicro))/2 < start.Window) {
			shown.Tables[table] = start
		}
	}
	findings := sync.OnceValues(func() ([]store.Finding, error) { return s.Findings(ctx, path.Dir(store.ManifestFile(""))) })
	var failed error
	accepted := func(table int32, from time.Time, to manifest.ID) bool {
		list, err := findings()
		failed = err
		return slices.ContainsFunc(list, func(f store.Finding) bool { return f.Accepts(table, from, to) })
	}
	ws.addLostEnds(&old, &shown, accepted)
	dropped := slices.Sorted(maps.Keys(ws.lives))
	for table, p := range ws.promises {
		w, found := ws.byID[table]
		start := old.Tables[table]
		if waits := len(w.Pending) > 0 && (origin != url || start.Window > 0); found && !waits && (w.Broken() == nil || start.Window == 0) {
			start = retention.Start{UnixMicro: w.Since.UnixMicro(), Window: p.exact} // not while broken: a second loss could erase the first
		}
		if start.Window > 0 && table != retention.AllTables {
			shown.Tables[table] = start
			if b, has := ws.newest[table]; has { // rounded, so that few statuses have anything to store
				shown.Live.Extend(table, b.Incarnation.Created, b.Name, max(time.Now().Truncate(start.Window/8).UnixMicro(), start.UnixMicro+1))
			}
		}
		for _, key := range dropped {
			life := ws.lives[key]
			start, first := old.Tables[life.Table], cmp.Or(life.First, life.End)
			switch { // a mirror may have started after the drop, and copies the oldest backups last
			case origin == url || p.exact == 0:
			case life.First != 0 && (start.Window == 0 || life.First < start.UnixMicro):
				start = retention.Start{UnixMicro: life.First, Window: p.exact}
				shown.Tables[life.Table] = start
			case start.Window == 0:
				start = notes.Shown[origin].OwedByMirror(key, p.exact)
			}
			if from, to := time.UnixMicro(start.UnixMicro), time.UnixMicro(first); found && start.Lost(to, time.Now(), p.exact) {
				w.Widen(retention.Gap{
					From: from, To: to, Why: errors.New("its backups of that time are missing"), Accepted: accepted(life.Table, from, manifest.NewID(first)),
				}.OfDropped(life.Table, life.Name))
				ws.byID[table] = w
			}
		}
	}
	if failed != nil || old.Equal(shown) {
		return failed
	}
	return control.ChangeFolderNotes(ctx, func(n *retention.Notes) { n.SetShown(url, shown) })
}

// addLostEnds adds a gap where a range begins later or ends earlier than it did, and notes the ends of all in next.
func (ws windows) addLostEnds(old, next *retention.Shown, accepted func(int32, time.Time, manifest.ID) bool) {
	carry := func(times map[int32][]int64) map[int32][]int64 { // a promise returns when a mirror is restarted or a table is recalled
		kept := map[int32][]int64{}
		for table, list := range times {
			if _, live := ws.byID[table]; live || time.Since(time.UnixMicro(slices.Max(list))) < unlimitedReach {
				kept[table] = list
			}
		}
		return kept
	}
	next.Starts, next.LogEnds = carry(old.Starts), carry(old.LogEnds)
	check := func(table int32, w retention.Window, p promised) (gaps []retention.Gap) {
		if start := old.Tables[table]; start.Window > 0 && p.exact > 0 {
			seen := slices.Sorted(slices.Values(append(slices.Clip(old.Starts[table]), start.UnixMicro)))
			gaps, next.Starts[table] = w.CheckStarts(seen, min(start.Window, p.exact), time.Now())
		} else if p.exact > 0 {
			_, next.Starts[table] = w.CheckStarts(nil, 0, time.Now())
		}
		for i, gap := range gaps {
			gaps[i].Accepted = accepted(table, gap.From, manifest.ID(gap.Backup))
		}
		add := func(s retention.Span, why string) {
			gaps = append(gaps, retention.Gap{
				From: s.From, To: s.To, Backup: s.To.Add(time.Second).UTC().Format(time.RFC3339),
				Why: errors.New(why), Accepted: accepted(table, s.From, manifest.NewID(s.To.UnixMicro())),
			})
		}
		var lost []retention.Span
		lost, next.LogEnds[table] = w.CheckTails(old.LogEnds[table], !p.archived)
		for _, s := range lost {
			add(s, "the last log of its stopped archive is gone")
		}
		if s, lost := w.LostNewest(next.Starts[table], next.LogEnds[table], p.exact, time.Now()); lost {
			add(s, "its newest backups are gone")
		}
		return gaps
	}
	var ofDropped []retention.Gap
	cluster := ws.byID[retention.AllTables]
	for _, log := range cluster.Dropped {
		log.Start = cluster.Start
		for _, gap := range check(log.Table, log.Window, ws.promises[retention.AllTables]) {
			ofDropped = append(ofDropped, gap.OfDropped(log.Table, log.Name))
		}
	}
	for table, p := range ws.promises {
		w, found := ws.byID[table]
		if !found {
			continue
		}
		for _, gap := range check(table, w, p) {
			w.Add(gap)
		}
		for _, gap := range ofDropped {
			if gap.To.After(w.Start) {
				w.Widen(gap)
			}
		}
		ws.byID[table] = w
	}
	for _, times := range []map[int32][]int64{next.Starts, next.LogEnds} {
		maps.DeleteFunc(times, func(_ int32, list []int64) bool { return len(list) == 0 })
	}
}

// ofMirror describes the windows that may have gaps from an origin.
func (ws windows) ofMirror(began time.Time) retention.MirrorReading {
	r := retention.MirrorReading{Began: began, First: map[int32]time.Time{}, Windows: ws.byID, Owed: map[int32]time.Time{}}
	for _, life := range ws.lives {
		if life.First != 0 {
			r.First[life.Table] = time.UnixMicro(life.First)
		}
	}
	for table, w := range ws.byID {
		if p := ws.promises[table]; p.inherits {
			r.Owed[table] = began.Add(-p.atOrigin)
			if table != retention.AllTables {
				r.First[table] = manifest.ID(w.First).Time()
			}
		}
	}
	return r
}

// judge fails a table whose latest state can be restored, but not every promised time before it. copyBack
// returns a command that shortens a gap, or "".
func (w windows) judge(r *admin.Recoverable, table int32, copyBack func(*retention.Gap) string) {
	own := w.byID[table]
	promise, isPromised := w.promises[table]
	if promise.archived { // the folder has yet to reach those times, as a mirror between two passes
		own.Gaps = slices.DeleteFunc(slices.Clone(own.Gaps), func(g retention.Gap) bool { return g.Backup == "" && g.From.After(r.Until) })
	}
	r.Earlier = earlierRanges(own, r)
	switch gap := own.Broken(); {
	case r.State != admin.RecoverableOK:
		return
	case !isPromised:
	case w.unknown != nil:
		r.State, r.Why = admin.RecoverableUnknown, "cannot check the times before the newest backup: "+w.unknown.Error()
	case gap != nil:
		r.State = admin.RecoverableIncomplete
		r.Why, r.Fix = remedyOf(r.Folder, table, gap, copyBack(gap))
	case len(own.Gaps) > 0:
		r.Warnings = append(r.Warnings, describeGap(r.Folder, lastGap(own.Gaps))+"; this gap is accepted, and needs no action")
	}
	r.Since, r.Warnings = wholeSecond(own.Since, r.Until), append(r.Warnings, w.withoutBackup(r.Folder, own)...)
}

// lastGap returns the last of some gaps, joined with those that lead up to it.
func lastGap(gaps []retention.Gap) *retention.Gap {
	last := gaps[len(gaps)-1]
	for _, gap := range slices.Backward(gaps[:len(gaps)-1]) {
		if gap.To.Equal(last.From) && gap.Table == last.Table {
			last.From = gap.From
		}
	}
	return &last
}

func describeGap(folder string, gap *retention.Gap) string {
	return fmt.Sprintf("%s cannot restore the times from %s to %s, which its retention covers: %v", folder, stamp(gap.From), stamp(gap.To), gap.Why)
}

// remedyOf explains a gap in a table's window. repair is a command that shortens the gap, or "".
func remedyOf(folder string, table int32, gap *retention.Gap, repair string) (why, fix string) {
	end := gap.Backup
	if end == "" {
		end, table = gap.To.Add(time.Second).UTC().Format(time.RFC3339), gap.Table
	}
	accept := command("backup", "accept-gap", folder, gap.From.UTC().Format(time.RFC3339Nano), end, "--table-id", fmt.Sprint(table))
	if repair == "" {
		return describeGap(folder, gap) + "; put back what is missing, for example from a mirror, or accept the loss", accept
	}
	return describeGap(folder, gap) + "; another folder has some or all of those times, so copy them. To accept the loss instead, run " + accept, repair
}

// wholeSecond rounds the start of a range up if that fits, because people see, and then type, whole seconds.
func wholeSecond(from, to time.Time) time.Time {
	if whole := from.Add(time.Second - 1).Truncate(time.Second); !whole.After(to) {
		return whole
	}
	return from
}

// earlierRanges returns what a window can restore, apart from the range that leads to the latest state.
func earlierRanges(own retention.Window, r *admin.Recoverable) (all []admin.TimeRange) {
	spans := own.Earlier
	if lost := r.State == admin.RecoverableNeedsBackup || r.State == admin.RecoverableDamaged; lost && own.First != "" && r.Until.After(own.Since) {
		spans = append(slices.Clip(spans), retention.Span{From: own.Since, To: r.Until})
	} else if !lost && r.State != admin.RecoverableOK {
		return nil
	}
	for _, s := range spans {
		all = append(all, admin.TimeRange{From: wholeSecond(s.From, s.To).UTC(), To: s.To.UTC()})
	}
	return all
}

// withoutBackup warns of the newest dropped table that has no backup. That alone is no gap: the
// table may have been dropped before its first backup.
func (w windows) withoutBackup(folder string, own retention.Window) []string {
	var found []retention.Life
	for _, l := range w.lives {
		if l.First == 0 && l.End > own.Since.UnixMicro() {
			found = append(found, l)
		}
	}
	if len(found) == 0 {
		return nil
	}
	l := slices.MaxFunc(found, func(a, b retention.Life) int { return cmp.Or(cmp.Compare(a.End, b.End), cmp.Compare(a.Table, b.Table)) })
	return []string{fmt.Sprintf("%s has no backup of %s, so a restore of the cluster lacks such a table: the last is %s, until about %s",
		folder, units.Plural(len(found), "dropped table"), l.Name, stamp(time.UnixMicro(l.End)))}
}
