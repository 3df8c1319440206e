package checkpoint

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
)

// Group is a set of tables that are cut together. While such cuts fail, each table is cut alone, so
// that one without a leader does not cost the others their cuts.
type Group struct {
	// Label identifies the group and whatever else its caller associates with a cut: up to 46
	// lower-case letters and digits. It becomes part of each cut's id, and a cut is valid only if the
	// group still exists while the leaders are paused.
	Label  string
	Tables []int32
	Every  time.Duration
	// Done is told the result of each attempt. It may be nil, and must not block.
	Done func(error)
	// Name identifies a group without a Label. Any cut that includes its tables serves such a group, and
	// a change of Every makes it due at once.
	Name string
	// Asked, if set, is when a caller began to wait for a cut. The group is due at once unless an attempt
	// has begun since, and until one succeeds it is retried after askedRetry rather than Every.
	Asked time.Time
}

const askedRetry = 200 * time.Millisecond

func (g *Group) key() string { return cmp.Or(g.Label, g.Name+" "+g.Every.String()) }

// covers reports whether a cut of g also serves o.
func (g *Group) covers(o *Group) bool {
	return o.Label == "" && !slices.ContainsFunc(o.Tables, func(id int32) bool { return !slices.Contains(g.Tables, id) })
}

// labelMark precedes the label in a cut's id. The random part before it is in hex.
const labelMark = "l"

// LabelOf returns the Group.Label in a cut's id, "" for a cut of no group.
func LabelOf(cut string) string {
	_, label, _ := strings.Cut(cut, labelMark)
	return label
}

// groupTurn is a group that is to be cut now.
type groupTurn struct {
	Group
	*regular
	members []turn
}

// groupTurns takes the groups that are due, the longest waiting first. awaited are the tables of those
// that must wait for a running cut. The caller holds mu.
func (r *Regular) groupTurns(groups []Group, tables map[int32]turn, now time.Time) (list []groupTurn, awaited map[int32]bool) {
	known := r.groups
	r.groups, awaited = make(map[string]*regular, len(groups)), map[int32]bool{}
	var due []groupTurn
	for _, g := range groups {
		t := groupTurn{Group: g, regular: known[g.key()]}
		if t.regular == nil {
			t.regular = &regular{due: now, hold: firstHold}
		}
		t.follow(g.Every, now)
		r.groups[g.key()] = t.regular
		if t.busy || now.Before(t.due) && !g.Asked.After(t.tried) {
			continue
		}
		for _, id := range g.Tables {
			if member, wanted := tables[id]; wanted {
				t.members = append(t.members, member)
			}
		}
		if len(t.members) == len(g.Tables) { // else one is being split
			due = append(due, t)
		}
	}
	slices.SortStableFunc(due, func(a, b groupTurn) int { return a.due.Compare(b.due) })
	for _, t := range due {
		t.busy = !slices.ContainsFunc(t.members, func(m turn) bool { return m.busy || awaited[m.ID] })
		for _, m := range t.members {
			m.busy, awaited[m.ID] = m.busy || t.busy, true
		}
		if t.busy {
			list = append(list, t)
		}
	}
	return list, awaited
}

func (r *Regular) cutGroup(ctx context.Context, t groupTurn) {
	opts, leaders := Options{Attempts: 1, Hold: t.hold}, r.opts.Leaders
	if t.Label != "" {
		opts.ID, leaders = func() string { return newID() + labelMark + t.Label }, whileGrouped{leaders, r.opts.Groups, t.Label}
	}
	for _, m := range t.members {
		opts.Partitions, opts.Hold = append(opts.Partitions, m.partitions()...), max(opts.Hold, m.hold)
	}
	opts.Hold = min(max(opts.Hold, holdPerPartition*time.Duration(len(opts.Partitions))), maxHold)
	began := time.Now()
	cut, err := Make(ctx, leaders, opts)
	took, groups := time.Since(began), r.opts.Groups()
	rest := 2 * took // also for its tables, which would otherwise be cut alone meanwhile
	if t.Done != nil && ctx.Err() == nil {
		t.Done(err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range t.members {
		m.busy = false
		if err == nil {
			m.counted(cut, began, max(m.Every, rest))
		}
	}
	t.busy, t.tried = false, began
	if err != nil {
		pause := min(t.Every, firstRetry)
		t.hold = opts.Hold
		if t.Asked.After(t.status.Last) {
			pause = askedRetry
		}
		t.failed(pause)
		if t.Label == "" { // cuts of single tables are no substitute
			t.due = time.Now().Add(max(pause, time.Duration(min(t.missed, maxRest))*took))
		}
		return
	}
	t.counted(cut, began, max(t.Every, rest))
	for _, g := range groups {
		if other := r.groups[g.key()]; other != nil && other != t.regular && !other.busy && t.covers(&g) {
			other.tried = began
			other.counted(cut, began, max(g.Every, rest))
		}
	}
}

// maxRest bounds the pause after a failed attempt of a group without a label, in durations of that attempt.
const maxRest = 8

// whileGrouped makes a cut invalid whose group has changed before all leaders were paused.
type whileGrouped struct {
	Leaders
	groups func() []Group
	label  string
}

func (w whileGrouped) Confirm(ctx context.Context, partitions []keys.PartitionID, cut string) error {
	if !slices.ContainsFunc(w.groups(), func(g Group) bool { return g.Label == w.label }) {
		return errors.New("the tables have changed meanwhile")
	}
	return w.Leaders.Confirm(ctx, partitions, cut)
}
