package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// SetAside is a stopped replica that only an operator deletes.
type SetAside struct {
	Node   uint32 `json:"node"`
	Addr   string `json:"addr"`
	Member uint64 `json:"member"`
	// Why: ahead, differs or salvaged.
	Code errcode.Code `json:"code"`
	// Such replicas fill over a quarter of the node's disks, so the node gets no new ones.
	OverBudget bool `json:"over_budget,omitempty"`
	// The node was removed, or runs without the replica, as after its disk was emptied.
	Gone bool `json:"gone,omitempty"`
	// The replica's own partition index, if it is a child from a split that was undone.
	Child int32 `json:"child,omitempty"`
	// Its rows are those of a lost table that had the same id.
	LostTable bool `json:"lost_table,omitempty"`
}

// Of returns the id of the replica, given the partition that lists it.
func (a SetAside) Of(p keys.PartitionID) keys.ReplicaID {
	p.Index = cmp.Or(a.Child, p.Index)
	return keys.ReplicaID{Partition: p, Member: a.Member}
}

// UnknownTable has replicas, but the control plane was rebuilt or rolled back without it.
type UnknownTable struct {
	ID       int32            `json:"id"`
	Nodes    []uint32         `json:"nodes"`
	Replicas []UnknownReplica `json:"replicas,omitempty"` // in the order of their partitions
}

// UnknownReplica is a replica of an UnknownTable.
type UnknownReplica struct {
	Index int32 `json:"index"`
	MergedReplica
}

// Of returns its id.
func (r UnknownReplica) Of(table int32) keys.ReplicaID {
	return keys.ReplicaID{Partition: keys.PartitionID{Table: table, Index: r.Index}, Member: r.Member}
}

// Name stands in for the name that was lost.
func (u UnknownTable) Name() string { return fmt.Sprintf("unknown_%d", u.ID) }

// Problem words the table for an operator.
func (u UnknownTable) Problem() string {
	return fmt.Sprintf("nodes %v may have the only copy of a table with id %d, which the control plane does not know: "+
		"run pegasus partition save-aside %s --to FILE, and see %s", u.Nodes, u.ID, u.Name(), DamageRunbook)
}

// Unmerged reports whether the replica may have readable rows that its partition lacks. That includes one
// that differs: the others may agree only because they were rebuilt from a wrong leader.
func (a SetAside) Unmerged() bool { return a.Code != errcode.Salvaged }

// Reason says why the replica is kept.
func (a SetAside) Reason() string {
	switch {
	case a.Gone && a.Code == errcode.Ahead:
		return fmt.Sprintf("acknowledged writes are missing, and node %d no longer has the replica that had them", a.Node)
	case a.Gone:
		return fmt.Sprintf("node %d no longer has the replica that it had set aside", a.Node)
	case a.LostTable:
		return fmt.Sprintf("node %d has rows of another table with the same id, which the control plane has lost", a.Node)
	case a.Child != 0:
		return fmt.Sprintf("acknowledged writes may be missing, which node %d has in a child from a split that was undone or repeated", a.Node)
	case a.Code == errcode.Ahead:
		return fmt.Sprintf("acknowledged writes are missing, which the replica on node %d has", a.Node)
	case a.Code == errcode.Differs:
		return fmt.Sprintf("the replica on node %d had other rows than the rest", a.Node)
	}
	return fmt.Sprintf("the damaged replica on node %d is kept", a.Node)
}

// DiscardAside names the replicas that the operator has seen.
type DiscardAside struct {
	Members []uint64 `json:"members"`
}

// LostRanges are the keys of a partition that no replica could read. Their rows may be missing or outdated.
type LostRanges struct {
	Table      string         `json:"table"`
	TableID    int32          `json:"table_id"`
	Index      int32          `json:"index"`
	Partitions int32          `json:"partitions"` // of the table at that time
	Ranges     salvage.Ranges `json:"ranges"`     // of encoded keys
	// Merges has the sources of each merge that has lost some of the keys.
	Merges [][]MergedReplica `json:"merges,omitempty"`
}

// MergedReplica is a damaged replica that a merge has read.
type MergedReplica struct {
	Node   uint32 `json:"node"`
	Addr   string `json:"addr"`
	Member uint64 `json:"member"`
	Epoch  uint64 `json:"epoch,omitempty"`
}

// Contain reports whether an encoded key is one of them.
func (l LostRanges) Contain(key []byte) bool {
	return keys.PartitionOf(keys.RouteHash(key), l.Partitions) == l.Index && l.Ranges.Contain(key)
}

// ID returns the partition's id.
func (p Partition) ID() keys.PartitionID { return keys.PartitionID{Table: p.TableID, Index: p.Index} }

// DamageRunbook is the page that messages about damage point to.
const DamageRunbook = "docs/runbooks/damage.md"

// losses says what a partition is known to have lost.
func (p Partition) losses() (list []string) {
	if p.LostRanges > 0 {
		list = append(list, fmt.Sprintf("rows may be LOST in %s: see pegasus partition ls --lost, and %s", units.Plural(p.LostRanges, "key range"), DamageRunbook))
	}
	for _, a := range p.Aside {
		if a.Code == errcode.Ahead && a.Gone {
			list = append(list, fmt.Sprintf("%s: bring back its disk, or accept the loss as in %s", a.Reason(), DamageRunbook))
		} else if a.Code == errcode.Ahead {
			list = append(list, fmt.Sprintf("%s: save them with pegasus partition save-aside %s --to FILE, and see %s", a.Reason(), p.Table, DamageRunbook))
		}
		if a.OverBudget {
			list = append(list, fmt.Sprintf("node %d gets no replicas while those set aside fill over a quarter of its disks", a.Node))
		}
	}
	return slices.Compact(list)
}

// Notes says which stopped replicas of a partition are kept, although it has lost nothing.
func (p Partition) Notes() (list []string) {
	for _, a := range p.Aside {
		if !a.Gone && (a.Code == errcode.Differs || a.Code == errcode.Salvaged && p.LostRanges == 0) {
			list = append(list, fmt.Sprintf("%s, and is set aside: see %s", a.Reason(), DamageRunbook))
		}
	}
	return list
}

// Readable asks the node at an address about a replica that is set aside.
func (h *HTTP) Readable(ctx context.Context, addr string, q *salvage.Query) (*salvage.Answer, error) {
	answer := new(salvage.Answer)
	return answer, h.askNode(ctx, addr, salvage.Path, q, answer)
}

func (h *HTTP) askNode(ctx context.Context, addr, path string, q, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	payload, err := json.Marshal(q)
	if err != nil {
		return err
	}
	return h.ask(ctx, http.MethodPost, "http://"+addr+path, payload, answer)
}
