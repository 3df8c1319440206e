package checkpoint

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// Table is one that is cut again and again.
type Table struct {
	ID         int32
	Partitions int32
	Every      time.Duration
}

// RegularOptions are the ports of a Regular. Tables and Leaders are required; zero values take the default named behind the field.
type RegularOptions struct {
	// Tables are those that want cuts: none where this node does not lead the control plane. It must be cheap: it is called several times a second.
	Tables func() []Table
	// Groups are sets of those tables that also want common cuts. It is called like Tables, and may be nil.
	Groups  func() []Group
	Leaders Leaders
	AtOnce  int // cuts that are made at the same time: 4
	Logger  *slog.Logger
}

// Regular makes cuts of tables again and again, without checkpoints: whoever reads the tables' streams finds them there (stream.Cut).
//
// Writers stand for a part of the time that is bounded: a cut that fails is not tried again at once, and where the next one may take longer, it
// also comes later. Its methods are safe for concurrent use; Run is called once.
type Regular struct {
	opts RegularOptions

	mu     sync.Mutex // guards what follows, and what is in it
	tables map[int32]*regular
	groups map[string]*regular // by Group.key
}

// regular is a table that is cut.
type regular struct {
	due    time.Time
	every  time.Duration // the interval that due was computed with
	tried  time.Time     // when a group's last attempt began
	busy   bool
	hold   time.Duration // of the next cut
	missed int           // attempts that failed since the last cut that counted
	status RegularStatus
}

// turn is a table that is to be cut now.
type turn struct {
	Table
	*regular
}

// RegularStatus is how the cuts of a table do since this node has led the control plane.
type RegularStatus struct {
	Table   int32
	Every   time.Duration // what is asked for
	Counted int           // cuts
	Failed  int           // attempts
	Last    time.Time     // when the newest cut that counted was made; before the first, when the table was seen first
	Paused  time.Duration // how long writes have waited for cuts that counted, in all
}

const (
	// firstHold is how long leaders stand at most for a cut where nothing is known yet: the table's interval is meant for it.
	firstHold = 250 * time.Millisecond
	// firstRetry replaces a longer interval after a failure, and doubles with each further one.
	firstRetry = 5 * time.Second
	lookEvery  = 100 * time.Millisecond
	// manyMissed attempts in a row are worth a word to the operator.
	manyMissed = 5
)

// NewRegular returns a Regular that makes nothing before Run.
func NewRegular(opts RegularOptions) *Regular {
	opts.AtOnce = cmp.Or(opts.AtOnce, 4)
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	if opts.Groups == nil {
		opts.Groups = func() []Group { return nil }
	}
	return &Regular{opts: opts, tables: map[int32]*regular{}}
}

// Run makes cuts until ctx ends.
func (r *Regular) Run(ctx context.Context) error {
	var g errgroup.Group
	g.SetLimit(r.opts.AtOnce)
	wake.Every(ctx, lookEvery, nil, func() {
		groups, tables := r.turns(time.Now())
		for _, t := range groups {
			g.Go(func() error { r.cutGroup(ctx, t); return nil })
		}
		for _, t := range tables {
			g.Go(func() error { r.cut(ctx, t); return nil }) // waits while as many as may are under way
		}
	})
	_ = g.Wait()
	return ctx.Err()
}

// turns takes the groups and the tables whose turn it is.
func (r *Regular) turns(now time.Time) (together []groupTurn, alone []turn) {
	wanted, groups := r.opts.Tables(), r.opts.Groups()
	r.mu.Lock()
	defer r.mu.Unlock()
	known, all := r.tables, make(map[int32]turn, len(wanted))
	r.tables = make(map[int32]*regular, len(wanted))
	for _, t := range wanted {
		k := known[t.ID]
		if k == nil {
			k = &regular{due: now, hold: firstHold, status: RegularStatus{Table: t.ID, Last: now}}
		}
		k.status.Every = t.Every
		r.tables[t.ID], all[t.ID] = k, turn{t, k}
	}
	for _, t := range all {
		t.follow(t.Every, now)
	}
	together, awaited := r.groupTurns(groups, all, now)
	for _, t := range wanted {
		if k := r.tables[t.ID]; !k.busy && !awaited[t.ID] && !now.Before(k.due) {
			k.busy = true
			alone = append(alone, turn{t, k})
		}
	}
	return together, alone
}

func (t *Table) partitions() (all []keys.PartitionID) {
	for i := range t.Partitions {
		all = append(all, keys.PartitionID{Table: t.ID, Index: i})
	}
	return all
}

func (r *Regular) cut(ctx context.Context, t turn) {
	opts := Options{Attempts: 1, Hold: t.hold, Partitions: t.partitions()} // nobody changes hold while the table is busy
	began := time.Now()
	cut, err := Make(ctx, r.opts.Leaders, opts)
	r.mu.Lock()
	defer r.mu.Unlock()
	t.busy = false
	switch {
	case ctx.Err() != nil:
	case err != nil:
		t.failed(t.Every)
		if t.missed == manyMissed {
			r.opts.Logger.Warn("periodic consistent cuts of a table are failing", "table", t.ID, "attempts", t.missed, "error", err)
		}
	default:
		if t.missed >= manyMissed {
			r.opts.Logger.Info("periodic consistent cuts of a table succeed again", "table", t.ID)
		}
		t.counted(cut, began, t.Every)
	}
}

// follow makes a cut due at once if its interval has become shorter. A cut under way sets the next
// one by the old interval, so follow leaves that to a later call.
func (k *regular) follow(every time.Duration, now time.Time) {
	if k.busy {
		return
	}
	if every < k.every && now.Before(k.due) {
		k.due = now
	}
	k.every = every
}

// failed puts the next attempt off by as much as leaders may stand longer for it.
func (k *regular) failed(every time.Duration) {
	k.missed++
	k.status.Failed++
	k.hold = min(2*k.hold, maxHold)
	k.due = time.Now().Add(retry.Nth(k.missed, firstRetry, every) * (k.hold / firstHold))
}

func (k *regular) counted(cut *Cut, began time.Time, every time.Duration) {
	k.missed = 0
	k.status.Counted++
	k.status.Last, k.status.Paused = began, k.status.Paused+cut.Paused
	k.hold = min(max(4*cut.Paused, firstHold), maxHold)
	k.due = began.Add(every)
}

// Status says how the tables do that are cut here, in no particular order.
func (r *Regular) Status() (list []RegularStatus) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, k := range r.tables {
		list = append(list, k.status)
	}
	return list
}
