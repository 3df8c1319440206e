package admin

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// StatusPath serves a NodeStatus on the meta and data listeners of every node.
const StatusPath = "/statusz"

// NodeStatus is what a node says about itself. Of an older node only NotReady is known.
type NodeStatus struct {
	Cluster        string        `json:"cluster"`
	Node           uint32        `json:"node"`
	NotReady       string        `json:"not_ready,omitempty"` // the reason that /readyz gives
	MetaMembers    []uint32      `json:"meta_members"`        // the ids in its meta.members, ascending
	ElectionMillis int64         `json:"election_timeout_ms"`
	Groups         []GroupStatus `json:"groups"`
	Security       *NodeSecurity `json:"security,omitempty"`
	Warnings       []string      `json:"warnings,omitempty"`
	// The listeners that are at their limit of connections.
	FullListeners []FullListener `json:"full_listeners,omitempty"`
	// The ids of its keys of encrypted backups; absent if its release does not report them.
	BackupKeys *metaapi.BackupKeys `json:"backup_keys,omitempty"`
	// What a node of a standby needs too; absent if its release does not report that.
	Settings *NodeSettings `json:"settings,omitempty"`
	// The nodes that do not answer it, whether they run or not. Release 0.4.0 and earlier report none.
	Unreached []uint32 `json:"unreached,omitempty"`
	// It refuses writes for lack of space. Release 0.4.0 and earlier report that only to the control plane.
	DiskFull bool `json:"disk_full,omitempty"`
	// Its processor time and memory; absent if its release does not report them.
	Usage *NodeUsage `json:"usage,omitempty"`
}

// FullListener is a listener that refuses new clients.
type FullListener struct {
	Name      string    `json:"name"`
	Limit     int       `json:"limit"`
	Host      string    `json:"host"`           // that has the most connections
	Since     time.Time `json:"since,omitzero"` // when it began to refuse
	HostConns int       `json:"host_connections"`
}

// Detailed reports whether the node has said more than NotReady.
func (s NodeStatus) Detailed() bool { return s.Node != 0 }

// GroupID names a raft group. The zero value is the control plane.
type GroupID struct {
	Table int32 `json:"table_id"`
	Index int32 `json:"index"`
}

// GroupStatus is the state of one replica. Only a serving leader lists nodes.
type GroupStatus struct {
	GroupID
	HasLeader bool     `json:"has_leader"`
	Serving   bool     `json:"serving,omitempty"`
	Voters    []uint32 `json:"voters,omitempty"`
	Lagging   []uint32 `json:"lagging,omitempty"`
	ConfIndex *uint64  `json:"conf_index,omitempty"` // log index of the membership that it has applied
}

// probeTimeout is how long a node may take to answer before it counts as down.
const probeTimeout = 3 * time.Second

// Probe implements Cluster.
func (h *HTTP) Probe(ctx context.Context, addr string) (status NodeStatus, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	err = h.ask(ctx, http.MethodGet, "http://"+addr+StatusPath, nil, &status)
	if !Refused(err, http.StatusNotFound) {
		return status, err
	}
	err = h.ask(ctx, http.MethodGet, "http://"+addr+"/readyz", nil, nil)
	if _, refused := errors.AsType[*RefusedError](err); refused {
		return NodeStatus{NotReady: "see http://" + addr + "/readyz"}, nil
	}
	return NodeStatus{}, err
}
