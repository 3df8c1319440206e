package create

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// A table that cannot be backed up is left out, so that the others get their backup. The job then
// fails, and names it.

const (
	// splitPatience is how long other tables wait for one whose partitions are dividing.
	splitPatience = 10 * time.Minute
	// probesAtOnce and probeAttempts bound the search for the tables that make a cut fail.
	probesAtOnce, probeAttempts = 8, 3
)

func (s *saved) leaveOut(table, why string) {
	if s.LeftOut == nil {
		s.LeftOut = map[string]string{}
	}
	s.LeftOut[table] = why
}

// incomplete returns the error of a job whose backup lacks tables, or nil. said describes the backup.
func (s *saved) incomplete(said string) error {
	if len(s.LeftOut) == 0 {
		return nil
	}
	var each []string
	for _, name := range slices.Sorted(maps.Keys(s.LeftOut)) {
		each = append(each, fmt.Sprintf("table %s was left out: %s", name, s.LeftOut[name]))
	}
	return fmt.Errorf("%s; the others were backed up: %s", strings.Join(each, "; "), said)
}

// isGone reports whether the control plane confirms that no table has a name any more.
func (w *Worker) isGone(table string) bool {
	_, _, err := w.Cluster.Tables([]string{table})
	return errcode.Of(err) == errcode.NoTable
}

// readTables describes those of the spec's tables that exist.
func (w *Worker) readTables(spec *Spec, state *saved) (err error) {
	state.LeftOut = nil
	if state.Owner, state.Tables, err = w.Cluster.Tables(spec.Tables); err == nil || len(spec.Tables) < 2 {
		return err
	}
	var names []string
	for _, name := range spec.Tables {
		if _, _, err := w.Cluster.Tables([]string{name}); err != nil {
			state.leaveOut(name, err.Error())
		} else {
			names = append(names, name)
		}
	}
	if len(names) > 0 {
		state.Owner, state.Tables, err = w.Cluster.Tables(names)
	}
	return err
}

// keepOnly leaves out the tables that have a problem, and reports whether it did. It does not if all
// of them have one: the cause is then not in any table.
func (s *saved) keepOnly(problem func(i int) error) bool {
	var kept []Table
	problems := map[string]error{}
	for i, t := range s.Tables {
		if err := problem(i); err != nil {
			problems[t.Name] = err
		} else {
			kept = append(kept, t)
		}
	}
	if len(kept) == 0 || len(problems) == 0 {
		return false
	}
	for name, err := range problems {
		s.leaveOut(name, err.Error())
	}
	s.Tables = kept
	return true
}

// leaveOutUncut tries a cut of each table alone, and reports whether it has left out some that fail.
func (w *Worker) leaveOutUncut(ctx context.Context, state *saved) bool {
	if len(state.Tables) < 2 {
		return false
	}
	errs := make([]error, len(state.Tables))
	var g errgroup.Group
	g.SetLimit(probesAtOnce)
	for i := range state.Tables {
		g.Go(func() error {
			_, errs[i] = checkpoint.Make(ctx, w.Cluster.Leaders(), checkpoint.Options{
				Partitions: partitionsOf(state.Tables[i : i+1]), Attempts: probeAttempts,
			})
			return nil
		})
	}
	_ = g.Wait() // errors are in errs
	return ctx.Err() == nil && state.keepOnly(func(i int) error { return errs[i] })
}

// storedPart returns the job's state for only the tables whose partitions are all stored, and those
// partitions. It is nil if there is no such table. why is what has kept the others from being stored.
func (s *saved) storedPart(parts []*part, why error) (*saved, []*part) {
	lacking := map[int32]error{}
	for _, p := range parts {
		if p.stored == nil {
			lacking[p.id.Table] = why
		}
	}
	some := *s
	some.LeftOut = maps.Clone(s.LeftOut)
	if !some.keepOnly(func(i int) error { return lacking[s.Tables[i].ID] }) {
		return nil, nil
	}
	return &some, slices.DeleteFunc(slices.Clone(parts), func(p *part) bool { return lacking[p.id.Table] != nil })
}
