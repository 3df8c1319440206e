package checkpoint

import (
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
		t := groupTurn{Group: g, regular: known[g.Label]}
		if t.regular == nil {
			t.regular = &regular{due: now, hold: firstHold}
		}
		if r.groups[g.Label] = t.regular; t.busy || now.Before(t.due) {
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
	opts := Options{Attempts: 1, ID: func() string { return newID() + labelMark + t.Label }}
	for _, m := range t.members {
		opts.Partitions = append(opts.Partitions, m.partitions()...)
	}
	opts.Hold = min(max(t.hold, holdPerPartition*time.Duration(len(opts.Partitions))), maxHold)
	began := time.Now()
	cut, err := Make(ctx, whileGrouped{r.opts.Leaders, r.opts.Groups, t.Label}, opts)
	if t.Done != nil && ctx.Err() == nil {
		t.Done(err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range t.members {
		if m.busy = false; err == nil {
			m.counted(cut, began, m.Every)
		}
	}
	if t.busy = false; err == nil {
		t.counted(cut, began, t.Every)
	} else {
		t.failed(min(t.Every, firstRetry))
	}
}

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
