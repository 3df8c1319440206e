package putback

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

// counterRows is the rows of one counter by name.
type counterRows map[string]counterRow

func (c counterRows) has(name string) bool {
	_, ok := c[name]
	return ok
}

// seen returns the largest copy of a share in any reset.
func (c counterRows) seen(share string) (n int64) {
	for _, row := range c {
		n = max(n, row.Copies[share])
	}
	return n
}

// change is one atomic write to a counter.
type change struct {
	ifAbsent string // the row that must not exist, or ""
	puts     counterRows
	deletes  []string
}

// replace returns the change that overwrites a counter's rows. If saved is the whole counter, the
// counter gets exactly that value.
func replace(saved, current counterRows, whole bool) change {
	c, after := change{puts: counterRows{}}, maps.Clone(saved)
	for name, row := range current {
		switch {
		case saved.has(name):
		case whole:
			c.deletes = append(c.deletes, name)
		default:
			after[name] = row
		}
	}
	for name, row := range saved { // B1
		row.Sum, row.Copies = max(row.Sum, after.seen(name)), maps.Clone(row.Copies)
		for share, n := range row.Copies {
			if !saved.has(share) {
				row.Copies[share] = min(n, after[share].Sum)
			}
		}
		c.puts[name] = row
	}
	return c
}

// fill returns the next change that adds a missing row, or one without puts. A write has only one
// condition, so each row takes a change of its own. Shares sort before resets.
func fill(saved, current counterRows) change {
	for _, name := range slices.Sorted(maps.Keys(saved)) {
		switch row := saved[name]; {
		case current.has(name):
		case !row.isReset():
			return fillShare(row, saved, current)
		default:
			if row.Copies = validCopies(row, saved, current); len(row.Copies) > 0 {
				return change{ifAbsent: name, puts: counterRows{name: row}}
			}
		}
	}
	return change{}
}

// fillShare adds a share together with its copies, so that increments which were reset stay so.
func fillShare(share counterRow, saved, current counterRows) change {
	share.Sum = max(share.Sum, current.seen(share.Name), saved.seen(share.Name)) // B1
	c := change{ifAbsent: share.Name, puts: counterRows{share.Name: share}}
	for name, reset := range saved {
		n, copied := reset.Copies[share.Name]
		if now, ok := current[name].Copies[share.Name]; !copied || ok && now >= n {
			continue
		}
		copies := map[string]int64{}
		if !current.has(name) {
			copies = validCopies(reset, saved, current)
		}
		maps.Copy(copies, current[name].Copies)
		copies[share.Name], reset.Copies = n, copies
		c.puts[name] = reset
	}
	return c
}

// validCopies returns the copies of a saved reset that still describe their shares. A share that differs
// from its saved version has been rolled back or begun again, and holds increments that the reset never saw.
func validCopies(reset counterRow, saved, current counterRows) map[string]int64 {
	copies := map[string]int64{}
	for share, n := range reset.Copies {
		if now, ok := current[share]; ok && now.Sum >= n && (!saved.has(share) || saved[share].Sum == now.Sum) {
			copies[share] = n
		}
	}
	return copies
}

// putCounter writes the rows of one counter back, and returns how many it wrote.
func (w *Writer) putCounter(ctx context.Context, rows []counterRow) (int, error) {
	id := rows[0].ID
	saved := counterRows{}
	written := counterRows{}
	for _, row := range rows {
		if w.Overwrite || !saved.has(row.Name) {
			saved[row.Name] = row
		}
	}
	current, err := w.readCounter(ctx, id)
	if err == nil && w.Overwrite {
		if err = w.apply(ctx, id, replace(saved, current, w.Whole)); err == nil {
			return len(saved), nil
		}
	}
	for err == nil {
		c := fill(saved, current)
		if len(c.puts) == 0 {
			return len(written), nil
		}
		if err = w.apply(ctx, id, c); err == nil {
			maps.Copy(current, c.puts)
			maps.Copy(written, c.puts)
		} else if errors.Is(err, client.ErrConditionFailed) { // an application has just written that row
			current, err = w.readCounter(ctx, id)
		}
	}
	return len(written), fmt.Errorf("restore counter %q: %w", id.HashKey, err)
}

func (w *Writer) readCounter(ctx context.Context, id counterID) (counterRows, error) {
	rows, all := counterRows{}, client.SortKeyRange{Start: id.sortKey(""), Stop: id.sortKey("\xff")}
	for row, err := range w.Table.Scan(ctx, []byte(id.HashKey), all, client.ScanOptions{}) {
		if err != nil {
			return nil, err
		}
		if part, _ := parseCounterRow(row); part.Name != "" { // a row with a damaged value exists too
			rows[part.Name] = part
		}
	}
	return rows, nil
}

func (w *Writer) apply(ctx context.Context, id counterID, c change) error {
	if w.DryRun {
		return nil
	}
	var expires time.Time // the same for all rows, or a share would outlive its reset
	if id.ExpiryUnix != 0 {
		expires = time.Unix(id.ExpiryUnix, 0)
	}
	var mutations []client.Mutation
	for name, row := range c.puts {
		value := strconv.AppendInt(nil, row.Sum, 10)
		if row.isReset() {
			value, _ = json.Marshal(row.Copies) // strings and integers
		}
		mutations = append(mutations, client.PutRow(id.sortKey(name), value, client.WithExpiry(expires)))
	}
	for _, name := range c.deletes {
		mutations = append(mutations, client.DeleteRow(id.sortKey(name)))
	}
	var check client.Check
	if c.ifAbsent != "" {
		check = client.Check{SortKey: id.sortKey(c.ifAbsent), Type: client.CheckAbsent}
	}
	_, err := w.Table.CheckAndMutate(ctx, []byte(id.HashKey), check, mutations)
	return err
}
