package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/retention"
)

// listUses has the first and the last valid cut that name a table list, by the list's hash.
type listUses map[string]Extent

func (u listUses) with(sum string, e Extent) listUses {
	if u == nil {
		u = listUses{}
	}
	old := cmp.Or(u[sum], e)
	u[sum] = Extent{min(old.From, e.From), max(old.To, e.To)}
	return u
}

func (u listUses) union(other listUses) listUses {
	for sum, e := range other {
		u = u.with(sum, e)
	}
	return u
}

// inOrder returns the hashes by their last cuts.
func (u listUses) inOrder() []string {
	return slices.SortedFunc(maps.Keys(u), func(a, b string) int { return cmp.Compare(u[a].To, u[b].To) })
}

func (ix *index) listUses() (u listUses) {
	for _, r := range ix.Runs {
		for _, m := range r.Cuts {
			if sum := TableListOf(m.ID); m.Counted && sum != "" {
				u = u.with(sum, Extent{m.At, m.At})
			}
		}
	}
	return u
}

// listUses covers the log that the planner has read for some tables.
func (p *Planner) listUses(tables iter.Seq[int32]) (u listUses) {
	for table := range tables {
		log, _ := p.logs.of(table)
		for _, h := range log.hours {
			u = u.union(h.lists)
		}
	}
	return u
}

// CheckTableList reads the list of the newest cut of all tables, in the log that the plans for some
// tables have read. The error is store.ErrDamaged if a restore of the cluster would lack it.
func (p *Planner) CheckTableList(ctx context.Context, tables iter.Seq[int32]) (err error) {
	if sums := p.listUses(tables).inOrder(); len(sums) > 0 {
		_, err = p.store.TableList(ctx, sums[len(sums)-1])
	}
	return err
}

// listedTable tells a table from others that have had its id.
type listedTable struct {
	id      int32
	created int64
}

// readLists returns a gap for each of some lists that cannot be read, and the last cut of each table in the
// others. It reads an intact list again only if its files change.
func (p *Planner) readLists(ctx context.Context, uses listUses, sums []string) (gaps []retention.Gap, last map[listedTable]hlc.Timestamp, _ error) {
	files := map[string]string{}
	for info, err := range p.store.List(ctx, layout.TableLists) {
		if err != nil {
			return nil, nil, err
		}
		files[strings.TrimSuffix(path.Base(info.Name), ".json")] += fmt.Sprintln(info.Name, info.Bytes, info.Modified.UnixNano())
	}
	last = map[listedTable]hlc.Timestamp{}
	for _, sum := range sums {
		tables, _ := p.lists.of(sum + files[sum])
		if *tables == nil {
			list, err := p.store.TableList(ctx, sum)
			if errors.Is(err, store.ErrDamaged) {
				why := fmt.Errorf("each table can be restored only by itself: %w", err)
				gaps = append(gaps, retention.Gap{From: uses[sum].From.Time(), To: uses[sum].To.Time(), Table: retention.TableLists, Why: why})
				continue
			} else if err != nil {
				return nil, nil, err
			}
			for _, t := range list.Tables {
				*tables = append(*tables, listedTable{t.ID, t.CreatedUnix})
			}
		}
		for _, t := range *tables {
			last[t] = max(last[t], uses[sum].To)
		}
	}
	return gaps, last, nil
}

// clusterGaps returns the times since start to which some live tables can be restored, but not their cluster:
// a table list is lost, or the backups or log of a table that was dropped since.
func (p *Planner) clusterGaps(
	ctx context.Context, tables []int32, dropped [][]Backup, start hlc.Timestamp, released map[manifest.ID]bool,
) ([]retention.Gap, error) {
	for _, backups := range dropped { // no live table may be old enough to have the cuts of their time
		b := backups[len(backups)-1]
		segments, _, err := listAny(ctx, p.store, b.Table, start)
		if err == nil && len(segments) > 0 {
			tables = append(tables, b.Table)
			_, err = p.window(ctx, &Query{Table: b.Table, Incarnation: b.Incarnation}, backups, start, released)
		}
		if err != nil {
			return nil, err
		}
	}
	uses := p.listUses(slices.Values(tables))
	sums := uses.inOrder()
	if len(sums) == 0 {
		return nil, nil
	}
	gaps, last, err := p.readLists(ctx, uses, sums[:len(sums)-1]) // the newest list is CheckTableList's, and its cluster writes it again
	if err != nil {
		return nil, err
	}
	settled := uses[sums[len(sums)-1]].To.Time().Add(-2 * releasedWithin) // the end of a later drop's log may still be on its way
	for _, backups := range dropped {
		b := backups[len(backups)-1]
		end := last[listedTable{b.Table, b.Incarnation.Created}]
		lacksLog := end == 0 && b.Archived && b.Schedule != "" && !released[b.ID] && !slices.Contains(tables, b.Table)
		if lacksLog {
			end = b.At() // nothing tells for how much longer the table lived
		}
		if end <= start || end.Time().After(settled) {
			continue
		}
		own := []retention.Gap{{From: backups[0].At().Time(), To: end.Time(), Why: errors.New("all of its log is gone, also that of later times")}}
		if !lacksLog {
			if own, err = p.gapsOfDropped(ctx, backups, Extent{start, end}, released); err != nil {
				return nil, err
			}
		}
		for _, gap := range own {
			gap.Table, gap.Why = b.Table, fmt.Errorf("the cluster would lack the dropped table %s: %w", b.Name, gap.Why)
			gaps = append(gaps, gap)
		}
	}
	for i := range gaps {
		gap := &gaps[i]
		end := manifest.NewID(gap.To.UnixMicro())
		gap.Backup = ""
		gap.Accepted = gap.Accepted || slices.ContainsFunc(p.findings, func(f store.Finding) bool { return f.Accepts(gap.Table, gap.From, end) })
	}
	return gaps, nil
}

func (p *Planner) gapsOfDropped(ctx context.Context, backups []Backup, wanted Extent, released map[manifest.ID]bool) ([]retention.Gap, error) {
	b := backups[len(backups)-1]
	q := &Query{Table: b.Table, Incarnation: b.Incarnation}
	w, err := p.window(ctx, q, backups, wanted.From, released)
	if err != nil || !b.Archived || released[b.ID] {
		return w.Gaps, err
	}
	log, _ := p.logs.of(b.Table)
	until, why, err := p.reachOf(ctx, q, b, wanted.To, &log.Coverage)
	if until = max(until, b.At()); wanted.To.Time().Sub(until.Time()) > releasedWithin { // a cut is counted after its barriers
		w.Gaps = append(w.Gaps, retention.Gap{From: until.Time(), To: wanted.To.Time(), Why: cmp.Or(why, errors.New("its log ends early"))})
	}
	return w.Gaps, err
}
