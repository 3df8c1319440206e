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
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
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

// listedTable is what the windows need of a manifest.ListedTable.
type listedTable struct {
	id      int32
	created int64
	name    string
}

// readLists returns a gap for each of some lists that cannot be read, and extends the life of each table in the
// others. It reads an intact list again only if its files change.
func (p *Planner) readLists(ctx context.Context, uses listUses, sums []string, lives retention.Lives) (gaps []retention.Gap, _ error) {
	files := map[string]string{}
	for info, err := range p.store.List(ctx, layout.TableLists) {
		if err != nil {
			return nil, err
		}
		files[strings.TrimSuffix(path.Base(info.Name), ".json")] += fmt.Sprintln(info.Name, info.Bytes, info.Modified.UnixNano())
	}
	for _, sum := range sums {
		tables, _ := p.lists.of(sum + files[sum])
		if *tables == nil {
			list, err := p.store.TableList(ctx, sum)
			if errors.Is(err, store.ErrDamaged) {
				why := fmt.Errorf("each table can be restored only by itself: %w", err)
				gaps = append(gaps, retention.Gap{From: uses[sum].From.Time(), To: uses[sum].To.Time(), Table: retention.TableLists, Why: why})
				continue
			} else if err != nil {
				return nil, err
			}
			for _, t := range list.Tables {
				*tables = append(*tables, listedTable{t.ID, t.CreatedUnix, t.Name})
			}
		}
		for _, t := range *tables {
			lives.Extend(t.id, t.created, t.name, int64(uses[sum].To))
		}
	}
	return gaps, nil
}
