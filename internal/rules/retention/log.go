package retention

import (
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// Slack is how much log stays from before a backup: one may be made whose cut was earlier, and that has no pin yet.
const Slack = time.Hour

// Horizon says from when on each table's log is needed.
type Horizon struct {
	since     map[int32]time.Time
	otherwise time.Time           // for the tables without a backup
	released  map[int32]time.Time // where the log begins that some backup no longer keeps
}

// Of returns the horizon of a table.
func (h Horizon) Of(tableID int32) time.Time {
	if since, backedUp := h.since[tableID]; backedUp {
		return since
	}
	return h.otherwise
}

// Oldest returns the earliest horizon of any table.
func (h Horizon) Oldest() time.Time {
	oldest := h.otherwise
	for _, since := range h.since {
		oldest = earlier(oldest, since)
	}
	return oldest
}

// Hold is the log that never expires, because no schedule removes the backups before it.
type Hold struct {
	Backups []string // oldest first
	Bytes   int64
	// OnlyBytes is the part that no schedule needs.
	OnlyBytes int64

	released bool // one of the backups keeps log only for lack of a later one
}

// Warnings describes the hold in the folder at a URL, if there is one.
func (h Hold) Warnings(url string) []string {
	if len(h.Backups) == 0 {
		return nil
	}
	const most = 10
	advice := ReleaseAdvice(url, h.Backups[:min(most, len(h.Backups))]...)
	if h.released {
		advice = "A released backup keeps its log until its tables have a later intact backup: make one, or set a schedule"
	}
	return []string{fmt.Sprintf("the log after %s without a running schedule never expires: it has %s, of which no schedule needs %s. %s",
		units.Plural(len(h.Backups), "backup"), units.Bytes(uint64(h.Bytes)), units.Bytes(uint64(h.OnlyBytes)), advice)}
}

// ReleaseAdvice names the command that ends a hold.
func ReleaseAdvice(url string, backups ...string) string {
	return fmt.Sprintf("To keep a backup without the log: pegasus backup rm --log-only %s %s", quote.Word(url), strings.Join(backups, " "))
}

// holders is R5: it returns the copies that keep log, by table id and oldest first.
func (d *decision) holders() map[int32][]int {
	byID := map[int32][]int{}
	for _, all := range d.tables {
		kept := slices.DeleteFunc(slices.Clone(all), func(i int) bool { return !d.needed[d.Copies[i].Backup] && !d.alone[i] })
		for n, i := range kept {
			c := &d.Copies[i]
			if !c.LogReleased || c.Pinned || !slices.ContainsFunc(kept[n+1:], func(later int) bool { return d.State(later) == Intact }) {
				byID[c.TableID] = append(byID[c.TableID], i)
			}
		}
	}
	for _, copies := range byID {
		slices.Sort(copies)
	}
	return byID
}

func (d *decision) planLog(plan *Plan) {
	unlisted := d.Making
	for _, cut := range d.Unreadable {
		unlisted = earlier(unlisted, cut)
	}
	plan.Log = Horizon{map[int32]time.Time{}, unlisted.Add(-Slack), map[int32]time.Time{}}
	holders := d.holders()
	for id, copies := range holders {
		plan.Log.since[id] = earlier(unlisted, d.Copies[copies[0]].Cut).Add(-Slack)
	}
	for i, c := range slices.Backward(d.Copies) {
		if _, holds := slices.BinarySearch(holders[c.TableID], i); !holds {
			plan.Log.released[c.TableID] = c.Cut.Add(-Slack)
		}
	}
	after := make([]int64, len(d.Copies))
	for _, piece := range d.Log {
		copies := holders[piece.TableID]
		if n := sort.Search(len(copies), func(n int) bool { return d.Copies[copies[n]].Cut.After(piece.End) }); n > 0 {
			after[copies[n-1]] += piece.Bytes
		}
	}
	plan.LogBytes = map[string]int64{}
	for _, copies := range holders {
		d.account(plan, copies, after)
	}
	slices.Sort(plan.Hold.Backups)
	plan.Hold.Backups = slices.Compact(plan.Hold.Backups)
}

// account adds the log after each holder of one table to the plan's figures.
func (d *decision) account(plan *Plan, holders []int, after []int64) {
	held, scheduled := false, false
	for _, i := range holders {
		c := &d.Copies[i]
		plan.LogBytes[c.Backup] += after[i]
		if p, exists := d.promises[c.Schedule]; exists && !p.Paused || d.promises == nil && c.Schedule != "" {
			scheduled = true
		} else if (!c.LogReleased || !c.Pinned && !scheduled) && d.logEnd[c.Table].After(c.Cut) {
			plan.Hold.released = plan.Hold.released || c.LogReleased
			held, plan.Hold.Backups = true, append(plan.Hold.Backups, c.Backup)
		}
		if held {
			plan.Hold.Bytes += after[i]
		}
		if held && !scheduled {
			plan.Hold.OnlyBytes += after[i]
		}
	}
}
