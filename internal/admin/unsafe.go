package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
)

// Unsafe gives up what is lost for good, so that what is left serves again.
type Unsafe interface {
	// Recoveries lists the partitions, of a table or of all ("") that have lost their quorum, with what recovering them would keep.
	Recoveries(ctx context.Context, table string) ([]Recovery, error)
	// Recover makes the copies that Recoveries named the only ones of their partitions: all of the list, or none.
	Recover(ctx context.Context, list []Recovery) error
	// RebuildPlan says what the control plane would be rebuilt from, RebuildMeta does it.
	RebuildPlan(ctx context.Context) (Rebuild, error)
	RebuildMeta(ctx context.Context, plan Rebuild) error
}

// Recoveries implements Unsafe.
func (h *HTTP) Recoveries(ctx context.Context, table string) ([]Recovery, error) {
	var answer PartitionList[Recovery]
	err := h.call(ctx, http.MethodGet, root+"/unsafe/recover?table="+url.QueryEscape(table), nil, &answer)
	return answer.Partitions, err
}

// Recover implements Unsafe.
func (h *HTTP) Recover(ctx context.Context, list []Recovery) error {
	var body Recover
	for _, r := range list {
		body.Partitions = append(body.Partitions, Survivor{r.Partition, r.Member})
	}
	return h.call(ctx, http.MethodPost, root+"/unsafe/recover", body, nil)
}

const rebuildPath = root + "/unsafe/rebuild-meta"

// RebuildPlan asks every member, since none leads, and returns the answer of the one that hears most nodes. A member that knows a leader goes
// before all others.
func (h *HTTP) RebuildPlan(ctx context.Context) (best Rebuild, err error) {
	ctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	var errs []error
	for _, member := range h.Members {
		var r Rebuild
		if err := h.ask(ctx, http.MethodGet, "http://"+member+rebuildPath, nil, &r); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", member, err))
			continue
		}
		r.Addr = member
		if best.Addr == "" || r.Leader != 0 || best.Leader == 0 && len(r.Nodes) > len(best.Nodes) {
			best = r
		}
	}
	if best.Addr == "" {
		return best, fmt.Errorf("no member of the control plane answers: start them: %w", errors.Join(errs...))
	}
	return best, nil
}

// RebuildMeta makes the member of a plan begin the control plane anew.
func (h *HTTP) RebuildMeta(ctx context.Context, plan Rebuild) error {
	ctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	tables := []int32{}
	for _, t := range plan.Tables {
		tables = append(tables, t.ID)
	}
	payload, err := json.Marshal(ConfirmRebuild{tables})
	if err != nil {
		return err
	}
	return h.ask(ctx, http.MethodPost, "http://"+plan.Addr+rebuildPath, payload, nil)
}
