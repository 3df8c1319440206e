package comparejob

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

const (
	jobWithin = 30 * 24 * time.Hour
	atOnce    = 8 // partitions of a job
	// A job gives up after so many rounds in which it has finished no partition.
	idleRounds = 30
	roundPause = 2 * time.Second
	maxListed  = 8
	comparing  = "comparing replicas"
)

// saved is a job's data. Its progress is in the partitions' records.
type saved struct {
	TableID int32 `json:"table_id"`
}

// result is what a job knows of a partition.
type result struct {
	done  bool
	found string
	err   error
}

// Check implements job.Worker.
func (*Comparer) Check(raw json.RawMessage) error {
	var spec admin.CompareSpec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return err
	}
	if spec.Table == "" {
		return errors.New("table is required")
	}
	return nil
}

// Undo implements job.Worker. Nodes release their snapshots by themselves.
func (*Comparer) Undo(context.Context, *job.Handle) error { return nil }

// Run implements job.Worker. A difference or damage fails the job with errcode.Differs.
func (c *Comparer) Run(ctx context.Context, h *job.Handle) error {
	var spec admin.CompareSpec
	var s saved
	err := json.Unmarshal(h.Spec(), &spec)
	if err == nil && h.Data() != nil {
		err = json.Unmarshal(h.Data(), &s)
	}
	if err != nil {
		return err
	}
	t, err := c.table(spec.Table, s.TableID)
	if err != nil {
		return err
	}
	if err := h.Enter(ctx, "comparing", jobWithin, comparing, saved{t.ID}); err != nil {
		return err
	}
	results := make([]result, t.PartitionCount)
	for idle := 0; idle < idleRounds; idle++ {
		before := finished(results)
		c.round(ctx, h, t.ID, results)
		if t, err = c.table(spec.Table, t.ID); err != nil {
			return err
		}
		results = append(results, make([]result, max(int(t.PartitionCount)-len(results), 0))...) // after a split
		if finished(results) == len(results) {
			break
		}
		if finished(results) > before {
			idle = 0
		}
		h.Retrying(missed(results))
		if err := retry.Sleep(ctx, roundPause); err != nil {
			return err
		}
	}
	if err := h.Enter(ctx, "finished", jobWithin, comparing, saved{t.ID}); err != nil {
		return err
	}
	if err := outcome(results); err != nil {
		return err
	}
	h.Progress(int64(len(results)), int64(len(results)), "partitions", "all replicas have the same rows")
	return nil
}

// table finds a table by its id, or by its name while that is 0.
func (c *Comparer) table(name string, id int32) (*meta.InventoryTable, error) {
	inv, err := c.Control.Inventory(nil)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(inv.Tables, func(t meta.InventoryTable) bool { return t.ID == id || id == 0 && t.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("table %s does not exist, or was dropped or replaced: see pegasus table ls --all", name)
	}
	return &inv.Tables[i], nil
}

// round tries each unfinished partition once.
func (c *Comparer) round(ctx context.Context, h *job.Handle, table int32, results []result) {
	var mu sync.Mutex // guards writes to results
	var all errgroup.Group
	all.SetLimit(atOnce)
	for i := range results {
		if results[i].done || ctx.Err() != nil {
			continue
		}
		all.Go(func() error {
			found, err := c.compare(ctx, keys.PartitionID{Table: table, Index: int32(i)}, h.ID())
			mu.Lock()
			defer mu.Unlock()
			results[i] = result{done: err == nil, found: cmp.Or(found, results[i].found), err: err}
			h.Progress(int64(finished(results)), int64(len(results)), "partitions", comparing)
			return nil
		})
	}
	_ = all.Wait() // the errors are in results
}

func finished(results []result) (n int) {
	for _, r := range results {
		if r.done {
			n++
		}
	}
	return n
}

// missed describes the unfinished partitions, and is nil without any.
func missed(results []result) error {
	i := slices.IndexFunc(results, func(r result) bool { return !r.done })
	if i < 0 {
		return nil
	}
	return fmt.Errorf("%s not compared, such as partition %d: %w", units.Plural(len(results)-finished(results), "partition"),
		i, cmp.Or(results[i].err, errors.New("a split has just added it")))
}

// outcome is nil if all partitions were compared and found equal.
func outcome(results []result) error {
	var list []string
	for i, r := range results {
		if r.found != "" {
			list = append(list, fmt.Sprintf("partition %d: %s", i, r.found))
		}
	}
	count, err := len(list), missed(results)
	if count == 0 {
		return err
	}
	list = list[:min(count, maxListed)]
	if err != nil {
		list = append(list, err.Error())
	}
	return errcode.Errorf(errcode.Differs, "replicas differ in %s; %s; see pegasus cluster health",
		units.Plural(count, "partition"), strings.Join(list, "; "))
}
