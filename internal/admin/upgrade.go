package admin

import "github.com/pegasuskv/pegasus/core/meta/metaapi"

// The states of an Upgrade.
const (
	UpgradeMixed      = "mixed"      // some nodes are down or run an older release
	UpgradeReady      = "ready"      // the newest version can be finalized
	UpgradeFinalizing = "finalizing" // some nodes have not stored the finalized version yet
	UpgradeFinalized  = "finalized"
)

// Upgrade is the progress of a rolling upgrade.
type Upgrade struct {
	Version  metaapi.ClusterVersion `json:"cluster_version"` // nodes that do not support it are refused
	Newest   metaapi.ClusterVersion `json:"newest_version"`  // the highest that the control plane's leader supports
	State    string                 `json:"state"`           // mixed, ready, finalizing or finalized
	Nodes    []NodeVersion          `json:"nodes"`
	Blockers []string               `json:"blockers"` // what prevents the next state, each with its remedy
}

// NodeVersion is what a data node or a member of the control plane has reported about its versions.
type NodeVersion struct {
	ID        uint32                 `json:"id"`
	Roles     []string               `json:"roles"` // meta, data or both
	Alive     bool                   `json:"alive"`
	Release   string                 `json:"release,omitempty"`   // of its binary; data nodes only
	Supported metaapi.ClusterVersion `json:"supported,omitempty"` // the highest cluster version; absent if unknown
	Stored    metaapi.ClusterVersion `json:"stored,omitempty"`    // the cluster version on its disk; absent if unknown
}

// Finalize raises the cluster version, which rules out a rollback.
type Finalize struct {
	Version metaapi.ClusterVersion `json:"cluster_version"` // the newest_version of the upgrade's status
}
