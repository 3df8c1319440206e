package retention

import (
	"slices"
	"time"
)

// KeepLost bounds R3. Such a backup may have the only copy of some writes, but it also keeps all later log.
const KeepLost = 7 * 24 * time.Hour

// pausedReach is the least time for which a paused schedule keeps the backups of others that end gaps.
const pausedReach = 7 * 24 * time.Hour

// Plan says what a folder needs.
type Plan struct {
	// Remove lists the backups that nothing needs, oldest first.
	Remove []string
	// Log is what the other backups need of it.
	Log Horizon
	// LogBytes is, by backup, the log from there up to the next one that keeps log.
	LogBytes map[string]int64
	Hold     Hold
	// Keys has the time of the newest needed data under each key.
	Keys map[string]time.Time
}

type decision struct {
	Folder
	now      time.Time
	starts   map[string]time.Time // of the promises
	promises map[string]Promise
	tables   [][]int           // indexes of Copies, by table
	logEnd   map[int]time.Time // by table
	needed   map[string]bool   // by backup
	alone    map[int]bool      // copies that are needed without the other tables of their backups
}

// Decide applies the promises, by schedule, to a folder. They are nil if the schedules are unknown.
func Decide(f Folder, promises map[string]Promise, now time.Time) *Plan {
	d := newDecision(f, now)
	d.promises = promises
	for schedule, p := range promises {
		d.starts[schedule] = d.start(schedule, p)
	}
	for schedule, p := range promises {
		d.keep(schedule, p)
		if p.Enforced {
			d.keepLost(schedule)
		}
	}
	for _, c := range f.Copies {
		if c.Schedule == "" || c.Pinned || !promises[c.Schedule].Enforced {
			d.needed[c.Backup] = true
		}
	}
	plan := new(Plan)
	d.planLog(plan)
	for i := range d.alone { // only now, so that the other tables' log can expire
		d.needed[f.Copies[i].Backup] = true
	}
	for _, c := range f.Copies {
		if !d.needed[c.Backup] {
			plan.Remove = append(plan.Remove, c.Backup)
		}
	}
	plan.Remove = slices.Compact(plan.Remove)
	d.planKeys(plan)
	return plan
}

func newDecision(f Folder, now time.Time) *decision {
	d := &decision{Folder: f, now: now, starts: map[string]time.Time{}, logEnd: map[int]time.Time{}, needed: map[string]bool{}, alone: map[int]bool{}}
	if d.State == nil {
		d.State = func(int) State { return Intact }
	}
	if d.Leads == nil {
		d.Leads = func(int, int) bool { return true }
	}
	newest := map[int32]int{} // the table that has each id now
	for i, c := range f.Copies {
		for len(d.tables) <= c.Table {
			d.tables = append(d.tables, nil)
		}
		d.tables[c.Table], newest[c.TableID] = append(d.tables[c.Table], i), c.Table
	}
	for _, piece := range f.Log {
		if table, known := newest[piece.TableID]; known && piece.End.After(d.logEnd[table]) {
			d.logEnd[table] = piece.End
		}
	}
	return d
}

// expires reports whether a copy goes unless some rule needs it.
func (d *decision) expires(c *Copy) bool {
	return d.promises[c.Schedule].Enforced && !c.Cut.After(d.starts[c.Schedule])
}

func (d *decision) only(copies []int, match func(*Copy) bool) []int {
	return slices.DeleteFunc(slices.Clone(copies), func(i int) bool { return !match(&d.Copies[i]) })
}

// runs returns the cuts of a schedule's regular backups, oldest first.
func (d *decision) runs(schedule string) (cuts []time.Time) {
	for _, c := range d.Copies {
		if c.Schedule == schedule && !c.Extra {
			cuts = append(cuts, c.Cut)
		}
	}
	return slices.CompactFunc(cuts, time.Time.Equal)
}

// start returns the oldest time that a promise covers, zero for all.
func (d *decision) start(schedule string, p Promise) time.Time {
	runs, count := d.runs(schedule), max(p.Count, 1)
	if p.KeepsAll() || len(runs) < count {
		return time.Time{}
	}
	if p.Window == 0 && p.Lock == 0 {
		return runs[len(runs)-count]
	}
	return earlier(runs[len(runs)-count], d.now.Add(-max(p.Window, p.Lock)-1))
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// keep applies R1 and R2 for one schedule.
func (d *decision) keep(schedule string, p Promise) {
	start, logless := d.starts[schedule], d.logless(schedule, p)
	var lastRun time.Time // up to start
	for _, cut := range d.runs(schedule) {
		if !cut.After(start) {
			lastRun = cut
		}
	}
	for table, all := range d.tables {
		own := d.only(all, func(c *Copy) bool { return c.Schedule == schedule })
		if len(own) == 0 {
			if !logless && len(all) > 0 && slices.Contains(d.Copies[all[len(all)-1]].CoveredBy, schedule) {
				d.borrow(table, max(p.Window, p.Lock))
			}
			continue
		}
		for _, i := range own {
			if c := &d.Copies[i]; c.Cut.After(start) || p.Lock != 0 && d.now.Sub(c.Completed) <= p.Lock {
				d.needed[c.Backup] = true
			}
		}
		switch last := &d.Copies[own[len(own)-1]]; {
		case !last.Cut.Before(lastRun):
			d.keepBase(own, start, func(i int) { d.needed[d.Copies[i].Backup] = true })
		case last.Awaited || d.logEnd[table].After(start): // another schedule may have taken the table over
			d.keepBase(d.only(all, func(c *Copy) bool { return c.Schedule != "" }), start, func(i int) { d.alone[i] = true })
		default:
			continue
		}
		if logless {
			continue
		}
		end := d.logEnd[table]
		if p.Paused {
			end = earlier(end, d.Copies[own[len(own)-1]].Cut)
			d.borrow(table, max(p.Window, p.Lock, pausedReach))
		}
		d.keepAfterGaps(schedule, table, start, end)
	}
}

// logless reports whether a schedule promises only its backups, and no time between them. The backups decide
// that once there are some, because a mirror does not know their schedule.
func (d *decision) logless(schedule string, p Promise) bool {
	logless := p.NoLog
	for _, c := range d.Copies {
		if c.Schedule == schedule {
			if logless = c.LogReleased; !logless {
				break
			}
		}
	}
	return logless
}

// keepBase keeps the copy that a restore to a time would start from, and those that it would go around.
func (d *decision) keepBase(copies []int, at time.Time, keep func(i int)) {
	for _, i := range slices.Backward(copies) {
		if c := &d.Copies[i]; !c.Cut.After(at) {
			keep(i)
			if d.State(i) == Intact {
				return
			}
		}
	}
}

// keepAfterGaps is R2, for the times of a promise between start and end.
func (d *decision) keepAfterGaps(schedule string, table int, start, end time.Time) {
	copies := d.only(d.tables[table], func(c *Copy) bool { return c.Schedule != "" && c.Cut.Before(end) })
	from := 0
	for n, i := range slices.Backward(copies) {
		if c := &d.Copies[i]; c.Schedule == schedule && !c.Cut.After(start) && d.State(i) == Intact {
			from = n
			break
		}
	}
	base := -1
	for _, i := range copies[from:] {
		switch c := &d.Copies[i]; {
		case c.Schedule == schedule:
			base = i
		case !d.expires(c): // it stays anyway, so the log is not read yet
		case base < 0 || !d.Leads(base, i):
			base, d.alone[i] = i, true
		}
	}
}

// borrow is R2 for a window that gets no backups from its own schedule. It keeps another base once per
// window, so that the oldest can go.
func (d *decision) borrow(table int, window time.Duration) {
	start := d.now.Add(-window - 1)
	if window == 0 || !d.logEnd[table].After(start) {
		return
	}
	copies := d.only(d.tables[table], func(c *Copy) bool { return c.Schedule != "" && c.Cut.Before(d.logEnd[table]) })
	base := -1
	d.keepBase(copies, start, func(i int) { base, d.alone[i] = i, true })
	for _, i := range d.only(copies, func(c *Copy) bool { return c.Cut.After(start) && d.expires(c) }) {
		if base < 0 || d.Copies[i].Cut.Sub(d.Copies[base].Cut) > window || !d.Leads(base, i) {
			base, d.alone[i] = i, true
		}
	}
}

// keepLost is R3. The table's next backup, or else the schedule's, stays too: it dates the loss for later runs.
func (d *decision) keepLost(schedule string) {
	for _, all := range d.tables {
		var lost []int
		for _, i := range d.only(all, func(c *Copy) bool { return c.Schedule == schedule }) {
			switch c := &d.Copies[i]; {
			case lost == nil && !d.expires(c):
			case c.Vanished || d.State(i) == Lost:
				lost = append(lost, i)
			case lost != nil:
				d.spare(append(lost, i))
				lost = nil
			}
		}
		if lost == nil {
			continue
		}
		last := d.Copies[lost[len(lost)-1]].Cut
		if next := slices.IndexFunc(d.Copies, func(c Copy) bool { return c.Schedule == schedule && c.Cut.After(last) }); next >= 0 {
			lost = append(lost, next)
		}
		d.spare(lost)
	}
}

// spare keeps some copies if the last of them is recent.
func (d *decision) spare(copies []int) {
	if last := &d.Copies[copies[len(copies)-1]]; min(d.now.Sub(last.Cut), d.now.Sub(last.Completed)) <= KeepLost {
		for _, i := range copies {
			d.needed[d.Copies[i].Backup] = true
		}
	}
}

func (d *decision) planKeys(plan *Plan) {
	plan.Keys = map[string]time.Time{}
	need := func(key string, at time.Time) {
		if key != "" && at.After(plan.Keys[key]) {
			plan.Keys[key] = at
		}
	}
	for _, c := range d.Copies {
		for _, key := range c.Keys {
			if d.needed[c.Backup] {
				need(key, c.Cut)
			}
		}
	}
	for _, piece := range d.Log {
		if !piece.End.Before(plan.Log.Of(piece.TableID)) {
			need(piece.Key, piece.End)
		}
	}
}
