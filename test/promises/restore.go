package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv/history"
)

// watchArchive holds the status of a table's backups to its promise: the time that it shows as
// restorable is restored, and equals the live history.
func (w *world) watchArchive(name string) *watch {
	h := w.live[name]
	since := time.Now()
	tried := time.Time{}
	look := func(p *admin.Protection) verdict {
		if err := readSince(p, since); err != nil {
			return verdict{lagging: err}
		}
		r := p.RecoverableOf(h.table, w.folder())
		if r == nil || r.State != admin.RecoverableOK {
			return w.redArchive(p, h.table, r)
		}
		if r.Until.Equal(tried) || !tried.IsZero() && r.Until.Before(h.last.Earliest) {
			return verdict{lagging: fmt.Errorf("it reaches only %s", stamp(r.Until))}
		}
		tried = r.Until
		got, c, err := w.restore(w.folder(), name, h.table, r.Until)
		if err == nil {
			err = h.Check(got, c)
		}
		if err != nil {
			fail(promiseRestore, "%s is shown as restorable up to %s, but: %v", name, stamp(r.Until), err)
		}
		if err := h.Check(got, w.claim(never, c.Read)); err != nil {
			return verdict{lagging: err}
		}
		return w.lookAtArchiveStatus(name)
	}
	return &watch{promise: promiseRestore, name: "the archive of " + name, look: look}
}

// readSince fails while a status comes from an earlier reading of the folder, as it may within its lag.
func readSince(p *admin.Protection, since time.Time) error {
	for _, d := range p.Folders {
		if d.State == admin.FolderOK && d.Checked.Before(since) {
			return fmt.Errorf("the folder was last read at %s", stamp(d.Checked))
		}
	}
	return nil
}

func (w *world) redArchive(p *admin.Protection, table int32, r *admin.Recoverable) verdict {
	v := verdict{red: "cluster protection does not list the folder"}
	if r != nil {
		v.red = r.State + ": " + r.Why
	}
	for _, t := range p.Tables {
		for _, problem := range t.Problems {
			if t.TableID == table && v.fix == "" && w.concernsFolder(problem) {
				v.fix = problem.Fix
			}
		}
	}
	return v
}

// concernsFolder tells the problems of the folder from those of a link, and from the advice to keep a
// copy in another place.
func (w *world) concernsFolder(p admin.Problem) bool {
	return strings.Contains(p.Fix, w.folder()) || strings.HasPrefix(p.Fix, "pegasus archive ") ||
		strings.HasPrefix(p.Fix, "pegasus cluster accept-clock ")
}

// lookAtArchiveStatus requires that pegasus archive status agrees with a restore that has worked.
func (w *world) lookAtArchiveStatus(name string) verdict {
	if err := w.try(w.east, nil, "archive", "status", name); err != nil {
		return verdict{red: err.Error()}
	}
	return verdict{}
}

// restoreFromThePast restores a random time among those that the console shows for a name. A lane may
// be of a replaced table or an abandoned history, but the result must be of exactly one.
func (w *world) restoreFromThePast(name string) {
	timeline, err := admin.TimelineRoute.At(name).Call(w.ctx, control(w.east), nil)
	must(err)
	lanes := slices.DeleteFunc(timeline.Lanes, func(l admin.Lane) bool { return len(l.Ranges) == 0 })
	if len(lanes) == 0 {
		return
	}
	lane := lanes[w.rng.IntN(len(lanes))]
	r := lane.Ranges[w.rng.IntN(len(lane.Ranges))]
	at := r.From.Add(time.Duration(w.rng.Float64() * float64(r.To.Sub(r.From)))).Truncate(time.Microsecond)
	got, c, err := w.restore(lane.Folder, lane.Source, lane.TableID, at)
	if err != nil && lane.Former { // without a live table to follow, a restore lists the histories and asks
		for _, listed := range listedHistories.FindAllStringSubmatch(err.Error(), -1) {
			if got, c, err = w.restore(lane.Folder, lane.Source, lane.TableID, at, "--history", listed[1]); err == nil {
				break
			}
		}
	}
	if err == nil {
		err = w.checkAnyHistory(lane.TableID, got, c)
	}
	if err != nil {
		fail(promiseRestore, "%s is shown as restorable in %s from %s to %s, but at %s: %v",
			name, lane.Folder, stamp(r.From), stamp(r.To), stamp(at), err)
	}
}

var listedHistories = regexp.MustCompile(`[:,] ([0-9a-f]{16}) \(writes from`)

func (w *world) checkAnyHistory(table int32, got rows, c history.Claim) error {
	errs := []error{errors.New("the rows are of no single history")}
	for _, h := range slices.Concat([]*tableHistory{w.live[linked], w.live[plain]}, w.former) {
		if h.table != table {
			continue
		}
		err := h.Check(got, c)
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// restore returns the rows of a table at a time, and what that claims about them.
func (w *world) restore(folder, name string, id int32, at time.Time, flags ...string) (rows, history.Claim, error) {
	w.counts.Restores++
	table := w.unique("restored")
	err := w.try(w.east, nil, append([]string{"restore", "start", "--table", table, "--from", folder, "--source", name,
		"--source-id", fmt.Sprint(id), "--exact", stamp(at), "--partitions", "2", "--wait"}, flags...)...)
	if err != nil {
		return nil, history.Claim{}, err
	}
	read := time.Now()
	got := w.scan(w.east, table)
	w.run(w.east, nil, "table", "drop", table, "--hold", "1s", "--yes")
	c := w.claim(at, read)
	c.HasNone = at
	return got, c, nil
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// restoreByName restores the latest state of a name whose table has just changed. That may be refused,
// but must not return another history than h.
func (w *world) restoreByName(name string, h *tableHistory) {
	table := w.unique("restored")
	err := w.try(w.east, nil, "restore", "start", "--table", table, "--from", w.folder(), "--source", name, "--at", "latest", "--wait")
	if err != nil {
		w.say("refused: %v", err)
		return
	}
	read := time.Now()
	if err := h.Check(w.scan(w.east, table), w.claim(time.Time{}, read)); err != nil {
		fail(promiseRestore, "the latest state of %s is not of the table that has the name: %v", name, err)
	}
}
