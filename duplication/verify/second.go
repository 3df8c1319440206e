package verify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	// lookKeys is how many keys one second look asks for.
	lookKeys = 2048
	// lookPause is the pause between two looks at keys that could not be decided.
	lookPause = 250 * time.Millisecond
	// repairRows and repairBytes bound one request to repair, the latter but for one row.
	repairRows  = 256
	repairBytes = 512 << 10
)

// secondLook decides about suspects, again and again until none is left or patience ends.
func (v *verifier) secondLook(ctx context.Context, suspects []suspect) error {
	deadline := v.opts.Clock().Add(v.opts.Patience)
	for {
		open, err := v.lookAtAll(ctx, suspects)
		if err != nil {
			return err
		}
		if len(open) == 0 {
			return nil
		}
		if !v.opts.Clock().Before(deadline) {
			v.report.Undecided = len(open)
			for _, o := range open[:min(len(open), v.opts.MaxNamed)] {
				v.report.Open = append(v.report.Open, o.difference)
			}
			return nil
		}
		suspects = suspects[:0]
		for _, o := range open {
			suspects = append(suspects, o.suspect)
		}
		if err := retry.Sleep(ctx, lookPause); err != nil {
			return err
		}
	}
}

// undecided is a suspect with what was seen of it last.
type undecided struct {
	suspect    suspect
	difference Difference
}

func (v *verifier) lookAtAll(ctx context.Context, suspects []suspect) (open []undecided, err error) {
	byPair := map[pair][][]byte{}
	for _, s := range suspects {
		byPair[s.pair] = append(byPair[s.pair], s.key)
	}
	for _, p := range v.pairs() {
		list := byPair[p]
		slices.SortFunc(list, bytes.Compare)
		list = slices.CompactFunc(list, bytes.Equal)
		for len(list) > 0 {
			n := min(len(list), lookKeys)
			part, err := v.look(ctx, p, list[:n])
			if err != nil {
				return nil, err
			}
			open = append(open, part...)
			list = list[n:]
		}
	}
	return open, nil
}

// seen is a number of rows as of one snapshot.
type seen struct {
	header *export.Header
	rows   map[string]*export.Row // with numbers in place of data
}

func fetch(ctx context.Context, r Reader, p export.Partition, list [][]byte, numbers bool) (*seen, error) {
	rows, err := r.Rows(ctx, export.RowsQuery{Partition: p, Keys: list, Numbers: numbers})
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	out := &seen{header: rows.Header(), rows: map[string]*export.Row{}}
	for {
		f, err := rows.Next()
		if errors.Is(err, io.EOF) {
			return out, nil
		}
		if err != nil {
			return nil, err
		}
		for i := range f.Rows {
			out.rows[string(f.Rows[i].Key)] = &f.Rows[i]
		}
	}
}

// look reads the source's rows, then the target's, then the source's and the target's again: whichever side has the older row, it was read
// between two looks at the newer one, and after the header that says what it has got (V2).
func (v *verifier) look(ctx context.Context, p pair, list [][]byte) (open []undecided, err error) {
	var s, t [2]*seen
	for i := range 2 {
		if s[i], err = fetch(ctx, v.opts.Source.Reader, v.source(p), list, true); err != nil {
			return nil, err
		}
		if t[i], err = fetch(ctx, v.opts.Target.Reader, v.target(p), list, true); err != nil {
			return nil, err
		}
		v.forget([]*export.Header{s[i].header}, t[i].header.Cluster)
	}
	var found []*Difference
	for _, key := range list {
		l := looked{
			source: [2]*export.Row{s[0].rows[string(key)], s[1].rows[string(key)]}, target: [2]*export.Row{t[0].rows[string(key)], t[1].rows[string(key)]},
			// Of the one that lacks something the header counts that goes with the rows that are judged: source[1] and target[0].
			sourceHas: s[1].header, targetHas: t[0].header, at: later(s[1].header, t[1].header), oneWay: v.opts.OneWay, others: v.others,
		}
		verdict, why := l.judge()
		d := Difference{Key: key, Source: rowOf(l.source[1]), Target: rowOf(l.target[0]), Why: why}
		switch verdict {
		case differ:
			d.Protected, d.Why = l.protects(v.opts.Prefixes, why)
			found = append(found, &d)
		case unknown:
			open = append(open, undecided{suspect{p, key}, d})
		case equal:
		}
	}
	return open, v.take(ctx, p, s[1].header, found)
}

func rowOf(r *export.Row) *Row {
	if r == nil {
		return nil
	}
	return &Row{Timetag: r.Timetag, ExpireTS: r.ExpireTS, Number: digest.Sum(r.Data).String()}
}

type verdict int

const (
	equal verdict = iota
	differ
	unknown
)

// looked is what was seen of one key: source, target, source, target, in this order.
type looked struct {
	source, target       [2]*export.Row
	sourceHas, targetHas *export.Header
	at                   uint32
	oneWay               bool
	others               origins
}

// judge decides by V2 and V3.
func (l *looked) judge() (verdict, string) {
	for _, s := range l.source {
		for _, t := range l.target {
			if same(s, t, l.at) || l.others.won(s, t) {
				return equal, ""
			}
		}
	}
	// source[1] lies between target[0] and target[1], target[0] between source[0] and source[1].
	s, t := l.source[1], l.target[0]
	newer := s
	lacking := l.targetHas
	side := "target"
	stood := identical(l.source[0], l.source[1])
	switch {
	case s != nil && t != nil && s.Timetag == t.Timetag:
		if !stood || !identical(l.target[0], l.target[1]) {
			return unknown, "the row changed during the comparison"
		}
		return differ, "both have the same write with different contents: one of them is corrupt"
	case s == nil || t != nil && t.Timetag > s.Timetag:
		newer = t
		lacking = l.sourceHas
		side = "source"
		stood = identical(l.target[0], l.target[1])
	}
	if !stood {
		return unknown, "the row changed during the comparison"
	}
	if lacking == l.sourceHas && !l.oneWay && lacking.Vector()[l.targetHas.Cluster] == 0 {
		return unknown, "the source has not been synced from the target yet"
	}
	if l.abandoned() {
		return differ, fmt.Sprintf("the source has failed over from cluster %d without this write: fail back, or, once that "+
			"cluster's link is removed at the target, run pegasus link resolve --discard for this one", t.Timetag.Cluster())
	}
	at := newer.Timetag.Timestamp()
	has, known := lacks(lacking, newer.Timetag.Cluster(), l)
	if !known || has < at {
		return unknown, fmt.Sprintf("the %s has not applied all writes up to %s yet (it reports: %s)", side, at, has)
	}
	return differ, explain(s, t, side, l.at)
}

// abandoned reports whether the target's row is newer, and the source has failed over from its origin
// without it. No link brings it there from a one-way target.
func (l *looked) abandoned() bool {
	s := l.source[1]
	t := l.target[0]
	h := l.sourceHas
	if !l.oneWay || t == nil || s != nil && s.Timetag >= t.Timetag {
		return false
	}
	origin := t.Timetag.Cluster()
	return t.Timetag.Timestamp() > h.Vector()[origin] && slices.ContainsFunc(h.Inbound, func(in export.Inbound) bool {
		return in.Source.Cluster == origin && in.Source.Table == h.Receives(origin) && in.Position.Ended()
	})
}

// protects reports whether a repair leaves the target's row alone (V5, V6), and returns the
// explanation of the difference, amended with the reason.
func (l *looked) protects(prefixes [][]byte, why string) (bool, string) {
	s, t := l.source[1], l.target[0]
	switch {
	case t == nil || s != nil && s.Timetag > t.Timetag:
		return false, why
	case s != nil && s.Timetag == t.Timetag:
		if l.oneWay || l.sourceHas.ReadOnly == "" && l.targetHas.ReadOnly != "" {
			return false, why
		}
		return true, why + "; write the key again, or repair a standby from its writer"
	case !l.sourceSaw(t, prefixes):
		if l.abandoned() {
			return true, why
		}
		return true, "the source's history does not include the target's write at " + t.Timetag.String()
	case !l.oneWay:
		return true, why + "; repair the opposite direction to copy it"
	}
	return false, why
}

// sourceSaw reports whether the source's history covers a row of the target (S6).
func (l *looked) sourceSaw(t *export.Row, prefixes [][]byte) bool {
	source, target := l.sourceHas, l.targetHas
	if stream.Witnessed(source.Witnesses(target), t.Key, t.Timetag) {
		return true
	}
	bound := source.VectorFor(prefixes)[t.Timetag.Cluster()]
	return bound != 0 && t.Timetag.Timestamp() <= bound &&
		!target.Outlived(source) && (l.oneWay || !source.Outlived(target)) &&
		!source.Histories().Miss(t.Key, t.Timetag) && !target.Histories().Miss(t.Key, t.Timetag)
}

// lacks is up to where a side has everything of an origin.
func lacks(h *export.Header, origin uint8, l *looked) (hlc.Timestamp, bool) {
	if has, ok := h.Vector()[origin]; ok {
		return has, true
	}
	other := l.sourceHas
	if h == l.sourceHas {
		other = l.targetHas
	}
	if origin == other.Cluster {
		if has := h.ClosedOf(other); has != 0 {
			return has, true
		}
	}
	// Nothing comes from there but through the other side, if at all: what counts is that both rows are old.
	if has := h.ClosedOf(other); has != 0 {
		return has, true
	}
	return h.Closed, h.Closed != 0
}

// identical says whether two looks saw the same.
func identical(a, b *export.Row) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Timetag == b.Timetag && a.ExpireTS == b.ExpireTS && bytes.Equal(a.Data, b.Data)
}

func explain(s, t *export.Row, side string, at uint32) string {
	state := func(r *export.Row) string {
		switch {
		case r == nil:
			return "has nothing"
		case r.Timetag.Deleted():
			return fmt.Sprintf("deleted it at %s", r.Timetag)
		case !r.Live(at):
			return fmt.Sprintf("has an expired row written at %s", r.Timetag)
		}
		return fmt.Sprintf("has a row written at %s", r.Timetag)
	}
	return fmt.Sprintf("the source %s, the target %s, and the %s should have the newer one by now", state(s), state(t), side)
}

// take counts differences, repairs them if that is wanted, and names the first ones. judged is
// the header of the source by which they were found.
func (v *verifier) take(ctx context.Context, p pair, judged *export.Header, found []*Difference) error {
	repairable := slices.DeleteFunc(slices.Clone(found), func(d *Difference) bool { return d.Protected })
	v.report.Protected += len(found) - len(repairable)
	if v.opts.Repair != nil && len(repairable) > 0 {
		if err := v.repair(ctx, p, judged, repairable); err != nil {
			return err
		}
	}
	for _, d := range found {
		v.report.Different++
		if !d.Protected && (d.Source == nil || d.Source.Timetag.Deleted()) {
			v.report.Removable++
		}
		if d.Repaired {
			v.report.Repaired++
		}
		if len(v.report.Differences) < v.opts.MaxNamed {
			v.report.Differences = append(v.report.Differences, *d)
		}
	}
	return nil
}

// repair gives the target the source's rows, each while it is what was compared.
func (v *verifier) repair(ctx context.Context, p pair, judged *export.Header, found []*Difference) error {
	var list [][]byte
	for _, d := range found {
		list = append(list, d.Key)
	}
	source, err := fetch(ctx, v.opts.Source.Reader, v.source(p), list, false)
	if err != nil {
		return err
	}
	if !source.header.Continues(judged) {
		return export.ErrChanged
	}
	for len(found) > 0 {
		n, size := 0, 0
		q := export.RepairQuery{Partition: v.target(p)}
		for ; n < min(len(found), repairRows) && size < repairBytes; n++ {
			d := found[n]
			r := export.Repair{Key: d.Key}
			if d.Target != nil {
				r.Was = d.Target.Number
			}
			if row := source.rows[string(d.Key)]; row != nil {
				r.Put = &export.Stored{ExpireTS: row.ExpireTS, Timetag: row.Timetag, Data: row.Data}
				size += len(row.Data)
			}
			q.Rows = append(q.Rows, r)
		}
		answer, err := v.opts.Repair.Repair(ctx, q)
		if err != nil {
			return err
		}
		for _, d := range found[:n] {
			d.Repaired = answer.Changed == 0
		}
		if answer.Changed > 0 {
			v.opts.Logger.Warn("rows changed before they were repaired", "rows", answer.Changed, "partition", q.ID().String())
		}
		found = found[n:]
	}
	return nil
}
