package metaapi

import "github.com/pegasuskv/pegasus/core/keys"

// PathLeaders is the RPC from nodes to the meta leader: LeadersQuery -> LeadersReply.
const PathLeaders = "/internal/v1/leaders"

// LeadersQuery asks which nodes lead the partitions of a table.
type LeadersQuery struct {
	Table int32 `json:"table"`
}

// LeadersReply has the leader's node of each partition, by index. Without a known leader it has the
// last leader or another member, and 0 if no node has a replica.
type LeadersReply struct {
	Nodes []keys.NodeID `json:"nodes"`
}
