package verify

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// Reader reads partitions. A *export.Client is one.
type Reader interface {
	Rows(ctx context.Context, q export.RowsQuery) (*export.Rows, error)
	Digests(ctx context.Context, q export.DigestsQuery) (*export.Digests, error)
}

// Repairer replaces rows. A *export.Client is one.
type Repairer interface {
	Repair(ctx context.Context, q export.RepairQuery) (*export.RepairAnswer, error)
}

// Side is a table of one cluster.
type Side struct {
	Reader     Reader
	Table      int32
	Partitions int32
}

// Options of a comparison. Source and Target are required; a zero value elsewhere takes the default named behind the field.
type Options struct {
	Source, Target Side
	// OneWay: the source gets nothing of the target, though it may have got something by an earlier link.
	OneWay bool
	// Prefixes of hash keys that the link takes: all.
	Prefixes [][]byte
	// Repair the target's rows that differ. nil: they are only named.
	Repair Repairer

	Parallel    int           // pairs of partitions that are compared at the same time: 4
	RangeRows   int           // of the ranges of the first look: 65536
	SmallRows   int           // a range of so many rows is not divided further: 1024
	MaxSuspects int           // beyond so many the comparison ends, with what it has: 100,000
	MaxNamed    int           // differences that are named: 1000
	Patience    time.Duration // for what is in flight, in the second look: 1 min
	// Settle is how long it is waited for that both sides have everything that was written before: then all of it is compared, else what
	// had arrived. 10 s.
	Settle   time.Duration
	Clock    func() time.Time
	Logger   *slog.Logger // discards
	Progress func(Progress)
}

// Progress is how far a comparison has come.
type Progress struct {
	Rows     uint64 // of the first side that is read
	Bytes    uint64
	Suspects int
	Pairs    int // of partitions that were compared
	AllPairs int
}

// Row is what a difference shows of a row.
type Row struct {
	Timetag  hlc.Timetag `json:"timetag"`
	ExpireTS uint32      `json:"expire_ts,omitempty"`
	Number   string      `json:"number"` // docs/formats/digest.md
}

// Difference is a key whose rows differ.
type Difference struct {
	Key []byte `json:"key"` // encoded
	// Source and Target are nil where nothing is stored. A row may be a tombstone, or expired.
	Source *Row `json:"source,omitempty"`
	Target *Row `json:"target,omitempty"`
	// Why is a sentence.
	Why      string `json:"why"`
	Repaired bool   `json:"repaired,omitempty"`
	// Protected: the target may hold the last copy of its row, and a repair leaves it alone (V5, V6).
	Protected bool `json:"protected,omitempty"`
}

// Report of a comparison.
type Report struct {
	// AsOf: what was last written up to here was compared; 0 = everything, since no side has closed a timestamp.
	AsOf      hlc.Timestamp `json:"as_of"`
	Rows      uint64        `json:"rows"` // of one side
	Bytes     uint64        `json:"bytes"`
	Suspects  int           `json:"suspects"` // differed in the first look
	Different int           `json:"different"`
	Repaired  int           `json:"repaired"`
	Undecided int           `json:"undecided"`
	// Of the different keys: Protected counts those of V5 and V6, Removable those whose row a repair deletes.
	Protected int `json:"protected,omitempty"`
	Removable int `json:"removable,omitempty"`
	// Stalled says that some partition received nothing during Options.Settle, so its later writes were not compared.
	Stalled bool `json:"stalled,omitempty"`
	// Truncated: there were more suspects than Options.MaxSuspects, and not everything was compared.
	Truncated   bool          `json:"truncated,omitempty"`
	Differences []Difference  `json:"differences,omitempty"` // the first Options.MaxNamed
	Open        []Difference  `json:"open,omitempty"`        // undecided, likewise
	Elapsed     time.Duration `json:"elapsed_ns"`
}

// Equal says whether the two sides were found equal, or are now.
func (r *Report) Equal() bool {
	return r.Different == r.Repaired && r.Undecided == 0 && !r.Truncated
}

// Run compares. An error means that it could not be found out.
func Run(ctx context.Context, opts Options) (*Report, error) {
	v := newVerifier(opts)
	began := v.opts.Clock()
	if err := v.run(ctx); err != nil {
		return nil, fmt.Errorf("compare the table with its copy: %w", err)
	}
	v.report.Elapsed = v.opts.Clock().Sub(began)
	slices.SortFunc(v.report.Differences, func(a, b Difference) int { return bytes.Compare(a.Key, b.Key) })
	return &v.report, nil
}

type verifier struct {
	opts     Options
	drive    Side // is read once
	other    Side
	reversed bool // drive is the target
	at       uint32
	limits   map[[2]int32]hlc.Timestamp // by pair: drive's partition, other's
	others   origins                    // see otherSources
	results  chan result
	report   Report
	progress Progress
}

func newVerifier(opts Options) *verifier {
	opts.Parallel = cmp.Or(opts.Parallel, 4)
	opts.RangeRows = cmp.Or(opts.RangeRows, 65536)
	opts.SmallRows = cmp.Or(opts.SmallRows, 1024)
	opts.MaxSuspects = cmp.Or(opts.MaxSuspects, 100_000)
	opts.MaxNamed = cmp.Or(opts.MaxNamed, 1000)
	opts.Patience = cmp.Or(opts.Patience, time.Minute)
	opts.Settle = cmp.Or(opts.Settle, 10*time.Second)
	if opts.Clock == nil {
		opts.Clock = time.Now
	}
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	if opts.Progress == nil {
		opts.Progress = func(Progress) {}
	}
	v := &verifier{opts: opts, drive: opts.Source, other: opts.Target}
	if v.drive.Partitions > v.other.Partitions {
		v.drive, v.other, v.reversed = v.other, v.drive, true
	}
	return v
}

// pair is two partitions with keys in common.
type pair struct{ drive, other int32 }

// source and target of a pair.
func (v *verifier) source(p pair) export.Partition {
	if v.reversed {
		return v.other.partition(p.other)
	}
	return v.drive.partition(p.drive)
}

func (v *verifier) target(p pair) export.Partition {
	if v.reversed {
		return v.drive.partition(p.drive)
	}
	return v.other.partition(p.other)
}

// partition names the count too, so that a split ends the comparison instead of hiding rows from it.
func (s *Side) partition(index int32) export.Partition {
	return export.Partition{Table: s.Table, Partition: index, Count: s.Partitions}
}

// suspect is a key whose rows differed in the first look.
type suspect struct {
	pair pair
	key  []byte
}

// result of a part of the first look.
type result struct {
	rows, bytes uint64
	pairs       int
	suspects    []suspect
}

var errTooMany = errors.New("more keys differ than can be examined")

func (v *verifier) run(ctx context.Context) error {
	if err := v.frontier(ctx); err != nil {
		return err
	}
	suspects, err := v.firstLook(ctx)
	if err != nil {
		return err
	}
	v.report.Suspects = len(suspects)
	return v.secondLook(ctx, suspects)
}

func (s *Side) head(ctx context.Context, partition int32) (*export.Header, error) {
	return export.Head(ctx, s.Reader, s.partition(partition))
}

func (s *Side) heads(ctx context.Context) ([]*export.Header, error) {
	out := make([]*export.Header, s.Partitions)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(4)
	for i := range out {
		g.Go(func() (err error) {
			out[i], err = s.head(ctx, int32(i))
			return err
		})
	}
	return out, g.Wait()
}

// goal is where the frontier of a pair stood at first, and the newest entry of either side then.
type goal struct{ from, to hlc.Timestamp }

// frontierOf is the time up to which two partitions are compared. A read-only target writes nothing,
// so the direction from it holds nothing back.
func frontierOf(source, target *export.Header) hlc.Timestamp {
	received := target.ClosedOf(source)
	if received != 0 && target.ReadOnly != "" {
		return received
	}
	return cmp.Or(lower(received, source.ClosedOf(target)), lower(source.Closed, target.Closed))
}

// frontier finds for each pair of partitions up to where both sides have everything of each other (V1).
func (v *verifier) frontier(ctx context.Context) error {
	goals := map[pair]goal{}
	for began := v.opts.Clock(); ; {
		reached, err := v.readFrontier(ctx, goals)
		waited := v.opts.Clock().Sub(began)
		if err != nil || reached || waited >= v.opts.Settle {
			return err
		}
		if err := retry.Sleep(ctx, max(lookPause, waited/40)); err != nil {
			return err
		}
	}
}

// readFrontier says whether everything has arrived that was there when it was called first, which it notes in goals.
func (v *verifier) readFrontier(ctx context.Context, goals map[pair]goal) (reached bool, err error) {
	drive, err := v.drive.heads(ctx)
	if err != nil {
		return false, err
	}
	other, err := v.other.heads(ctx)
	if err != nil {
		return false, err
	}
	source, target := drive, other
	if v.reversed {
		source, target = other, drive
	}
	if err := v.checkRepairable(source[0], target); err != nil {
		return false, err
	}
	v.forget(source, target[0].Cluster)
	v.others = otherSources(source, target)
	v.limits = map[[2]int32]hlc.Timestamp{}
	v.report.AsOf = hlc.MaxTimestamp
	v.report.Stalled = false
	reached = true
	for _, p := range v.pairs() {
		a, b := source[v.source(p).Partition], target[v.target(p).Partition]
		limit := frontierOf(a, b)
		v.limits[[2]int32{p.drive, p.other}] = limit
		v.report.AsOf = min(v.report.AsOf, limit)
		v.at = max(v.at, later(a, b))
		if goals[p].to == 0 {
			goals[p] = goal{from: limit, to: max(a.HLC, b.HLC)}
		}
		if g := goals[p]; limit < g.to {
			reached, v.report.Stalled = false, v.report.Stalled || limit != 0 && limit <= g.from
		}
	}
	return reached, nil
}

// checkRepairable refuses a repair from a table that is not the origin of the target's rows. Tables are found by
// their names, which a rename or swap changes at one cluster first.
func (v *verifier) checkRepairable(source *export.Header, target []*export.Header) error {
	for _, h := range target {
		if from := h.Receives(source.Cluster); v.opts.Repair != nil && from != 0 && from != source.Table {
			return fmt.Errorf("nothing was repaired: the target is a copy of the table with id %d, but the source's table of that name has id %d: "+
				"wait until pegasus link status shows that the rename or resync has arrived", from, source.Table)
		}
	}
	return nil
}

// forget leaves out what the source has got of the target, where no more of that comes: it says nothing about how far the source is.
func (v *verifier) forget(source []*export.Header, target uint8) {
	if !v.opts.OneWay {
		return
	}
	for _, h := range source {
		h.Inbound = slices.DeleteFunc(h.Inbound, func(in export.Inbound) bool { return in.Source.Cluster == target })
	}
}

// origins is a set of clusters.
type origins map[uint8]bool

// otherSources are the clusters that the target gets rows of, and the source does not.
func otherSources(source, target []*export.Header) origins {
	others := origins{}
	for _, h := range target {
		for i := range h.Inbound {
			others[h.Inbound[i].Source.Cluster] = true
		}
		for i := range h.Seeds { // a first one brings rows before there is a position
			others[h.Seeds[i].Source.Cluster] = true
		}
	}
	for _, h := range source {
		delete(others, h.Cluster)
		for i := range h.Inbound {
			delete(others, h.Inbound[i].Source.Cluster)
		}
	}
	return others
}

// won says whether the target's row is of one of these clusters, and rightly stands in the place of the source's (V4). Either may be nil.
func (o origins) won(source, target *export.Row) bool {
	return target != nil && o[target.Timetag.Cluster()] && (source == nil || source.Timetag < target.Timetag)
}

// later is a time at which neither side has removed rows yet as expired, and at which both agree what has expired.
func later(a, b *export.Header) uint32 { return max(a.Now, b.Now, a.SweptTo, b.SweptTo) + 2 }

// lower is the lower of two timestamps of which 0 says nothing.
func lower(a, b hlc.Timestamp) hlc.Timestamp {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

func (v *verifier) pairs() (out []pair) {
	shape := position.Shape{Sources: v.drive.Partitions, Targets: v.other.Partitions}
	for d := range v.drive.Partitions {
		for _, o := range shape.Holders(d) {
			out = append(out, pair{d, o})
		}
	}
	return out
}

// firstLook compares all pairs, and returns the keys that differ.
func (v *verifier) firstLook(ctx context.Context) (suspects []suspect, err error) {
	v.results = make(chan result)
	v.progress.AllPairs = len(v.pairs())
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(v.opts.Parallel)
	collected := make(chan struct{})
	ctx, enough := context.WithCancelCause(ctx)
	defer enough(nil)
	go func() {
		defer close(collected)
		for r := range v.results {
			v.progress.Rows += r.rows
			v.progress.Bytes += r.bytes
			v.progress.Pairs += r.pairs
			suspects = append(suspects, r.suspects...)
			v.progress.Suspects = len(suspects)
			if len(suspects) > v.opts.MaxSuspects {
				enough(errTooMany)
			}
			v.opts.Progress(v.progress)
		}
	}()
	for d := range v.drive.Partitions {
		g.Go(func() error { return v.comparePartition(ctx, d) })
	}
	err = g.Wait()
	close(v.results)
	<-collected
	v.report.Rows, v.report.Bytes = v.progress.Rows, v.progress.Bytes
	if errors.Is(context.Cause(ctx), errTooMany) {
		v.report.Truncated, err = true, nil
		suspects = suspects[:v.opts.MaxSuspects]
	}
	return suspects, err
}

// part is a range of keys of a pair.
type part struct {
	pair     pair
	from, to []byte
	rows     uint64 // of the fuller side
}

// filter is the rows of a part that a side has in common with the other. up to 0 takes all.
func (v *verifier) filter(p *part, drive bool, upTo hlc.Timestamp) export.Filter {
	f := export.Filter{From: p.from, To: p.to, Prefixes: v.opts.Prefixes, UpTo: upTo}
	if drive {
		f.Of, f.Is = v.other.Partitions, p.pair.other
	} else {
		f.Of, f.Is = v.drive.Partitions, p.pair.drive
	}
	return f
}

// limit is the frontier of a partition of the driving side: one for all its pairs, so that it can be read once.
func (v *verifier) limit(drive int32, holders []int32) hlc.Timestamp {
	low := hlc.Timestamp(0)
	for _, o := range holders {
		low = lower(low, v.limits[[2]int32{drive, o}])
	}
	return low
}

// comparePartition compares a partition of the driving side with all that have keys in common with it.
func (v *verifier) comparePartition(ctx context.Context, d int32) error {
	holders := position.Shape{Sources: v.drive.Partitions, Targets: v.other.Partitions}.Holders(d)
	limit := v.limit(d, holders)
	q := export.DigestsQuery{
		Partition: v.drive.partition(d), AtSeconds: v.at, RangeRows: v.opts.RangeRows, Classes: v.other.Partitions,
		Filter: export.Filter{Prefixes: v.opts.Prefixes, UpTo: limit},
	}
	ours, err := v.drive.Reader.Digests(ctx, q)
	if err != nil {
		return err
	}
	var r result
	for i := range ours.Ranges {
		for _, s := range ours.Ranges[i].Sums {
			r.rows, r.bytes = r.rows+s.Rows, r.bytes+s.Bytes
		}
	}
	v.tell(ctx, r)
	for _, o := range holders {
		parts, err := v.differing(ctx, &part{pair: pair{d, o}}, ours.Ranges, o, limit)
		if err != nil {
			return err
		}
		if err := v.descend(ctx, parts, limit); err != nil {
			return err
		}
		v.tell(ctx, result{pairs: 1})
	}
	return nil
}

func (v *verifier) tell(ctx context.Context, r result) {
	select {
	case v.results <- r:
	case <-ctx.Done():
	}
}

// differing asks the other side for the ranges within a part, and returns those that differ.
func (v *verifier) differing(ctx context.Context, within *part, ours []export.Range, class int32, limit hlc.Timestamp) (out []*part, err error) {
	from := within.from
	for len(ours) > 0 {
		n := min(len(ours), export.MaxBounds)
		chunk := ours[:n]
		ours = ours[n:]
		f := v.filter(within, false, limit)
		f.From, f.To = from, cmp2(chunk[n-1].To, within.to)
		q := export.DigestsQuery{
			Partition: v.other.partition(within.pair.other), Filter: f, AtSeconds: v.at, RangeRows: math.MaxInt32,
		}
		for i := range chunk[:n-1] {
			q.Bounds = append(q.Bounds, chunk[i].To)
		}
		theirs, err := v.other.Reader.Digests(ctx, q)
		if err != nil {
			return nil, err
		}
		if len(theirs.Ranges) != n {
			return nil, fmt.Errorf("the response has %d digests, want %d, for the key ranges of partition %s", len(theirs.Ranges), n, q.ID())
		}
		for i := range chunk {
			a, b := chunk[i].Of(class), theirs.Ranges[i].Of(0)
			to := cmp2(chunk[i].To, within.to)
			if a != b {
				out = append(out, &part{pair: within.pair, from: from, to: to, rows: max(a.Rows, b.Rows)})
			}
			from = to
		}
	}
	return out, nil
}

// cmp2 is the end of a range within another one.
func cmp2(to, outer []byte) []byte {
	if to == nil {
		return outer
	}
	return to
}

// descend divides ranges until they are small, and lists the keys that differ in those.
func (v *verifier) descend(ctx context.Context, parts []*part, limit hlc.Timestamp) error {
	for _, p := range parts {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if p.rows <= uint64(v.opts.SmallRows) {
			suspects, err := v.list(ctx, p)
			if err != nil {
				return err
			}
			v.tell(ctx, result{suspects: suspects})
			continue
		}
		q := export.DigestsQuery{
			Partition: v.drive.partition(p.pair.drive), AtSeconds: v.at, Filter: v.filter(p, true, limit),
			RangeRows: max(v.opts.SmallRows/2, int(p.rows/64)),
		}
		ours, err := v.drive.Reader.Digests(ctx, q)
		if err != nil {
			return err
		}
		smaller, err := v.differing(ctx, p, ours.Ranges, 0, limit)
		if err != nil {
			return err
		}
		if len(smaller) == 1 && smaller[0].rows >= p.rows { // the other side alone has this many: it can't be divided from here
			smaller[0].rows = 0
		}
		if err := v.descend(ctx, smaller, limit); err != nil {
			return err
		}
	}
	return nil
}

// list compares a part row by row. What was written lately counts too: a row that is newer on both sides is no suspect.
func (v *verifier) list(ctx context.Context, p *part) (suspects []suspect, err error) {
	a, err := open(ctx, v.drive, p.pair.drive, v.filter(p, true, 0))
	if err != nil {
		return nil, err
	}
	defer a.Close()
	b, err := open(ctx, v.other, p.pair.other, v.filter(p, false, 0))
	if err != nil {
		return nil, err
	}
	defer b.Close()
	at := max(v.at, keys.ExpiryNow(v.opts.Clock())) // in a long comparison rows expire, and each side sweeps them in its own time
	for {
		x, err := a.Peek()
		if err != nil {
			return nil, err
		}
		y, err := b.Peek()
		if err != nil {
			return nil, err
		}
		if x == nil && y == nil {
			return suspects, nil
		}
		order := 0
		switch {
		case y == nil:
			order = -1
		case x == nil:
			order = 1
		default:
			order = bytes.Compare(x.Key, y.Key)
		}
		key := []byte(nil)
		if order <= 0 {
			key = x.Key
			a.Skip()
		} else {
			x = nil
		}
		if order >= 0 {
			key = y.Key
			b.Skip()
		} else {
			y = nil
		}
		if v.reversed {
			x, y = y, x
		}
		if !same(x, y, at) && !v.others.won(x, y) {
			if suspects = append(suspects, suspect{p.pair, bytes.Clone(key)}); len(suspects) > v.opts.MaxSuspects {
				return suspects, nil
			}
		}
	}
}

// same says whether readers see the same of two rows, which hold their numbers (V3).
func same(x, y *export.Row, at uint32) bool {
	xLive, yLive := x != nil && x.Live(at), y != nil && y.Live(at)
	if !xLive || !yLive {
		return xLive == yLive
	}
	return bytes.Equal(x.Data, y.Data)
}

func open(ctx context.Context, s Side, partition int32, f export.Filter) (*export.Cursor, error) {
	rows, err := s.Reader.Rows(ctx, export.RowsQuery{Partition: s.partition(partition), Filter: f, Numbers: true})
	if err != nil {
		return nil, err
	}
	return export.NewCursor(rows), nil
}
