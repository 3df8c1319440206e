package salvage

import (
	"context"
	"fmt"
	"io"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
)

// Path answers a Query, on the peer listener for other nodes and on the data listener for operators.
const Path = "/replica/readable"

// Query asks about a retired replica: for rows, for entries, for a staged file, or else for its State.
type Query struct {
	Replica     keys.ReplicaID `json:"replica"`
	Rows        *Range         `json:"rows,omitempty"`
	EntriesFrom uint64         `json:"entries_from,omitempty"`
	Staged      *StagedFile    `json:"staged,omitempty"`
	// Any accepts a replica that is not retired, and whose files may change meanwhile.
	Any bool `json:"any,omitempty"`
}

// StagedFile is a place in a file of a load.
type StagedFile struct {
	Load   string `json:"load"`
	XXH64  string `json:"xxh64"`
	Offset int64  `json:"offset,omitempty"`
}

// Answer has what a Query has asked for.
type Answer struct {
	State   State   `json:"state,omitzero"`
	Page    Page    `json:"page,omitzero"`     // the first of the range
	Entries []Entry `json:"entries,omitempty"` // the first readable ones; none at the end of the log
	Data    []byte  `json:"data,omitempty"`    // of the staged file; none where it ends or is unreadable
}

// Applied is engine.Applied.
type Applied struct {
	Index, Term uint64
	HLC         hlc.Timestamp
	MaxTimetag  hlc.Timetag
}

// State describes a copy. Where it is damaged, the numbers are lower bounds.
type State struct {
	Applied   Applied `json:"applied"`
	Term      uint64  `json:"term"`
	Commit    uint64  `json:"commit"`
	LastIndex uint64  `json:"last_index"`
	LastTerm  uint64  `json:"last_term"`
	// Inherited says that its readable metadata keys are those of the partition that it was split from.
	Inherited bool `json:"inherited,omitempty"`
	// TrailUnsure says that some of its timelines may be unreadable, so that nobody has compared them.
	TrailUnsure bool `json:"trail_unsure,omitempty"`
}

// Entry is a log entry. One that changes the members has no data.
type Entry struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	Data  []byte `json:"data,omitempty"`
}

// Copy is a retired replica.
type Copy struct {
	Replica keys.ReplicaID
	Epoch   uint64
	// Parent says that it is of the partition that this one was split from. It only has older rows, for the holes.
	Parent bool
	Ask    func(context.Context, *Query) (*Answer, error)
	// Again, if set, is told of the nth failure in a row to read rows or a file. It waits, and reports whether to try again.
	Again func(ctx context.Context, n int, err error) bool

	state State
}

func (c *Copy) ask(ctx context.Context, q Query) (*Answer, error) {
	q.Replica, q.Any = c.Replica, c.Parent
	return c.Ask(ctx, &q)
}

// insist repeats a query that fails. The node may have restarted after a failure, and may then have run the
// replica, so the copy must still be where it was. A parent's rows are in doubt anyway.
func (c *Copy) insist(ctx context.Context, q Query) (*Answer, error) {
	for failures := 0; ; failures++ {
		a, err := c.ask(ctx, q)
		if err == nil && failures > 0 && !c.Parent {
			var now *Answer
			if now, err = c.ask(ctx, Query{}); err == nil && !now.State.samePlace(c.state) {
				return nil, fmt.Errorf("replica %s has changed during the merge", c.Replica)
			}
		}
		if err == nil {
			return a, nil
		} else if c.Again == nil || !c.Again(ctx, failures+1, err) {
			return nil, err
		}
	}
}

// samePlace ignores the commit index, which a restart may lower.
func (s State) samePlace(o State) bool {
	return s.Applied == o.Applied && s.LastIndex == o.LastIndex && s.LastTerm == o.LastTerm
}

// metadata reads all metadata keys into one page.
func (c *Copy) metadata(ctx context.Context) (Page, error) {
	all := Page{Range: allMetadata}
	for rest := allMetadata; !rest.Empty(); {
		a, err := c.ask(ctx, Query{Rows: &rest})
		if err != nil {
			return all, err
		}
		all.Rows = append(all.Rows, a.Page.Rows...)
		all.Holes = append(all.Holes, a.Page.Holes...)
		rest.From = a.Page.To
	}
	return all, nil
}

func (c *Copy) copyStaged(ctx context.Context, f StagedFile, to io.Writer) error {
	for {
		a, err := c.insist(ctx, Query{Staged: &f})
		if err != nil || len(a.Data) == 0 {
			return err
		}
		if _, err := to.Write(a.Data); err != nil {
			return err
		}
		f.Offset += int64(len(a.Data))
	}
}
