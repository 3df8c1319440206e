// The cluster as a whole, asked of meta.

// ListNodesRequest lists the nodes that hold replicas.
struct ListNodesRequest {
  1: NodeStatus Status // NodeStatusInvalid: all
}

// NodeInfo is one node.
struct NodeInfo {
  1: NodeStatus Status
  2: rpc_address Node
  3: host_port HPNode (repeats = "Node")
}

// ListNodesResponse answers ListNodesRequest, live nodes first.
struct ListNodesResponse {
  1: error_code Err
  2: list<NodeInfo> Infos
}

// ClusterInfoRequest has no fields.
struct ClusterInfoRequest {
}

// ClusterInfoResponse answers ClusterInfoRequest: as many values as keys.
struct ClusterInfoResponse {
  1: error_code Err
  2: list<string> Keys
  3: list<string> Values
}

// ControlMetaRequest sets how much meta may do on its own.
struct ControlMetaRequest {
  1: MetaLevel Level // MetaLevelInvalid: only ask
}

// ControlMetaResponse answers ControlMetaRequest.
struct ControlMetaResponse {
  1: error_code Err
  2: MetaLevel OldLevel
}

// BalanceAction is one act of a proposal about a partition.
struct BalanceAction {
  1: rpc_address Target // who carries it out; 0 = the primary
  2: rpc_address Node // whom it is about
  3: ConfigType Type
  5: host_port HPTarget (repeats = "Target")
  6: host_port HPNode (repeats = "Node")
}

// ProposeBalancerRequest asks meta to move the replicas of a partition.
struct ProposeBalancerRequest {
  1: gpid GPID
  2: list<BalanceAction> ActionList
  3: bool Force (omit = "zero")
  4: optional BalanceType BalanceType
}

// ProposeBalancerResponse answers ProposeBalancerRequest.
struct ProposeBalancerResponse {
  1: error_code Err
}

// DDDDiagnoseRequest asks which partitions have lost every member.
struct DDDDiagnoseRequest {
  1: gpid PID // Table -1: all; Index -1: the whole table
}

// DDDNodeInfo is what is known of one dead member.
struct DDDNodeInfo {
  1: rpc_address Node
  2: i64 DropTimeMS // unix
  3: bool IsAlive
  4: bool IsCollected
  5: i64 Ballot
  6: i64 LastCommittedDecree
  7: i64 LastPreparedDecree
  8: host_port HPNode (repeats = "Node")
}

// DDDPartitionInfo is one partition that cannot heal by itself.
struct DDDPartitionInfo {
  1: PartitionConfiguration Config
  2: list<DDDNodeInfo> Dropped
  3: string Reason
}

// DDDDiagnoseResponse answers DDDDiagnoseRequest.
struct DDDDiagnoseResponse {
  1: error_code Err
  2: list<DDDPartitionInfo> Partitions
}

// StartRecoveryRequest asks meta to rebuild its state from the nodes.
struct StartRecoveryRequest {
  1: list<rpc_address> RecoveryNodes
  2: bool SkipBadNodes
  3: bool SkipLostPartitions
  4: list<host_port> HPRecoveryNodes (repeats = "RecoveryNodes")
}

// StartRecoveryResponse answers StartRecoveryRequest.
struct StartRecoveryResponse {
  1: error_code Err
  2: string HintMessage
}
