package meta

import (
	"encoding/json"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// The partition-split commands of Apache Pegasus's admin-cli. They start and watch the same job as
// `pegasus table split`.

func startSplitRPC(s caller, body []byte, reply func(wire.Message, outcome)) error {
	q := new(wire.StartPartitionSplitRequest)
	if err := wire.DecodeArgs(body, q); err != nil {
		return err
	}
	out := s.view(func(l *leading) outcome {
		t, out := l.state.tableNamed(q.AppName)
		if out.ok() {
			_, out = l.planSplit(t, q.NewPartitionCount, "")
		}
		return out
	})
	if !out.ok() {
		reply(nil, out)
		return nil
	}
	spec, err := json.Marshal(admin.SplitSpec{Table: q.AppName, Partitions: int(q.NewPartitionCount)})
	if err != nil {
		return err
	}
	id := s.jobs.newJobID(admin.SplitKind)
	forget := s.Attribute(id, s.by)
	s.board.Create(s.opts.Now(), id, admin.SplitKind, spec, func(_ *job.Job, err error) {
		forget()
		reply(nil, jobOutcome(err, nil))
	})
	return nil
}

// splitting returns a table that is being split, and its job, which may be nil. As in Apache Pegasus,
// a split counts as finished once all children serve.
func (s *state) splitting(name string) (*metaapi.Table, *job.Job, outcome) {
	t, out := s.tableNamed(name)
	if !out.ok() {
		return nil, nil, out
	}
	j := s.splitJob(t)
	if t.Split != nil && t.Split.Phase != metaapi.SplitPurging || j != nil && splitSpecOf(j).Partitions > int(t.PartitionCount) {
		return t, j, done
	}
	return nil, nil, failed(wire.ErrInvalidState, "table %q is not splitting and has %s: see pegasus job ls", name, units.Plural(t.PartitionCount, "partition"))
}

func querySplitRPC(l *leading, q *wire.QueryPartitionSplitRequest) (wire.Message, outcome) {
	t, _, out := l.state.splitting(q.AppName)
	if !out.ok() {
		return nil, out
	}
	status, pending := wire.SplitSplitting, l.state.partitionsOf(t)
	if t.Split != nil && t.Split.Paused {
		status = wire.SplitPaused
	}
	if t.Dividing() {
		pending, _ = l.splits.pending(t)
	}
	resp := &wire.QueryPartitionSplitResponse{Err: wire.ErrOK, NewPartitionCount: 2 * t.SettledCount(), Status: map[int32]wire.SplitStatus{}}
	for _, p := range pending {
		resp.Status[p.ID.Index] = status
	}
	return resp, done
}

func controlSplitRPC(s caller, body []byte, reply func(wire.Message, outcome)) error {
	q := new(wire.ControlPartitionSplitRequest)
	if err := wire.DecodeArgs(body, q); err != nil {
		return err
	}
	if q.ControlType != wire.SplitControlCancel {
		return write(pauseSplit)(s, body, reply)
	}
	var id string
	out := s.view(func(l *leading) outcome {
		t, j, out := l.state.splitting(q.AppName)
		switch {
		case !out.ok():
			return out
		case j == nil || j.Decided:
			return failed(wire.ErrChildRegistered, "the split of table %q has created its children and can no longer be cancelled", t.Name)
		case q.OldPartitionCount != nil && *q.OldPartitionCount != t.PartitionCount:
			return failed(wire.ErrInvalidParameters, "table %q has %s, not %d", t.Name, units.Plural(t.PartitionCount, "partition"), *q.OldPartitionCount)
		}
		id = j.ID
		return done
	})
	if !out.ok() {
		reply(nil, out)
		return nil
	}
	forget := s.Attribute(id, s.by)
	s.board.Cancel(id, "by admin-cli", func(err error) { forget(); reply(nil, jobOutcome(err, nil)) })
	return nil
}

// pauseSplit pauses or resumes the split of all parents that have not been ordered to split yet.
func pauseSplit(tx *tx, q *wire.ControlPartitionSplitRequest) (wire.Message, outcome) {
	t, j, out := tx.state().splitting(q.AppName)
	switch {
	case !out.ok():
		return nil, out
	case q.ControlType != wire.SplitControlPause && q.ControlType != wire.SplitControlRestart:
		return nil, failed(wire.ErrInvalidParameters, "control type %d: want pause, restart or cancel", q.ControlType)
	case q.ParentPIdx != -1:
		return nil, failed(wire.ErrInvalidParameters, "a single partition cannot be paused or restarted: omit the parent's index")
	case t.Split == nil || t.Split.Phase == metaapi.SplitPurging:
		return nil, failed(wire.ErrInvalidState, "the split of table %q is not in a phase that can be paused or restarted: see pegasus job show %s", t.Name, j.ID)
	}
	next, split := *t, *t.Split
	split.Paused, next.Split = q.ControlType == wire.SplitControlPause, &split
	tx.putTable(&next)
	return nil, done
}
