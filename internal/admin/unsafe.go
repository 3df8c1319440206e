package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"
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

// Recovery is what recovering a partition by force would keep, and what it would lose.
type Recovery struct {
	Partition string `json:"partition"`
	Table     string `json:"table"`
	Index     int32  `json:"index"`
	// Node and Member hold the copy that is kept; 0 where there is none, Why says why then.
	Node   uint32 `json:"node,omitempty"`
	Member uint64 `json:"member,omitempty"`
	Why    string `json:"why,omitempty"`
	// OnHold: the copy's disk was set back in time, it is the last resort.
	OnHold bool `json:"on_hold,omitempty"`
	// The log of the copy reaches to LastIndex, Newest is the time of its newest applied entry: what was acknowledged later is lost.
	LastIndex uint64    `json:"last_index,omitempty"`
	Newest    time.Time `json:"newest,omitzero"`
	// MissingEntries are known to be lost: others had applied them. More may be.
	MissingEntries uint64 `json:"missing_entries,omitempty"`
	Lost           []Gone `json:"lost"`
}

// Gone is a member that is given up.
type Gone struct {
	Node   uint32 `json:"node"`
	Member uint64 `json:"member"`
	Why    string `json:"why"`
}

// Recoveries implements Unsafe.
func (h *HTTP) Recoveries(ctx context.Context, table string) ([]Recovery, error) {
	var answer struct {
		Partitions []Recovery `json:"partitions"`
	}
	err := h.call(ctx, http.MethodGet, root+"/unsafe/recover?table="+url.QueryEscape(table), nil, &answer)
	return answer.Partitions, err
}

// Recover implements Unsafe.
func (h *HTTP) Recover(ctx context.Context, list []Recovery) error {
	type choice struct {
		Partition string `json:"partition"`
		Member    uint64 `json:"member"`
	}
	var body struct {
		Partitions []choice `json:"partitions"`
	}
	for _, r := range list {
		body.Partitions = append(body.Partitions, choice{r.Partition, r.Member})
	}
	return h.call(ctx, http.MethodPost, root+"/unsafe/recover", body, nil)
}

// Rebuild is what rebuilding the control plane from the nodes would come to, as one of its members sees it.
type Rebuild struct {
	Addr   string         `json:"addr"` // of the member
	Node   uint32         `json:"node"`
	Leader uint32         `json:"leader,omitempty"`
	UUID   string         `json:"uuid,omitempty"`
	Nodes  []RebuiltNode  `json:"nodes"`
	Tables []RebuiltTable `json:"tables"`
	// Problems are what would be lost, or is not as it should be; Refused is why it can not be done at all.
	Problems []string `json:"problems"`
	Refused  string   `json:"refused,omitempty"`
}

// RebuiltNode is a data node that is heard.
type RebuiltNode struct {
	ID       uint32 `json:"id"`
	Addr     string `json:"addr"`
	Replicas int    `json:"replicas"`
}

// RebuiltTable is a table that nodes describe. Found counts the partitions of which there is a replica.
type RebuiltTable struct {
	ID         int32  `json:"id"`
	Name       string `json:"name"`
	Status     string `json:"status"`
	Partitions int    `json:"partitions"`
	Found      int    `json:"found"`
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
		if err := ask(ctx, http.MethodGet, "http://"+member+rebuildPath, nil, &r); err != nil {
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
	payload, err := json.Marshal(map[string]any{"tables": tables})
	if err != nil {
		return err
	}
	return ask(ctx, http.MethodPost, "http://"+plan.Addr+rebuildPath, payload, nil)
}
