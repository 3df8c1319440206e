// Tools' questions to one node.

// CommandRequest is a remote command, the argument of CLI_CLI_CALL.
struct CommandRequest {
  1: string Cmd
  2: list<string> Arguments
}

// CommandResponse answers CommandRequest. On the wire it is a bare string.
struct CommandResponse {
  0: string Text
}

// QueryAppInfoRequest asks a node for the tables that it holds replicas of.
struct QueryAppInfoRequest {
  1: rpc_address MetaServer
  2: host_port HPMetaServer (repeats = "MetaServer")
}

// QueryAppInfoResponse answers QueryAppInfoRequest.
struct QueryAppInfoResponse {
  1: error_code Err
  2: list<AppInfo> Apps
}

// QueryDiskInfoRequest asks a node for its disks.
struct QueryDiskInfoRequest {
  1: rpc_address Node
  2: string AppName // empty: all
  3: host_port HPNode (repeats = "Node")
}

// DiskInfo is one disk, with the replicas on it by table id.
struct DiskInfo {
  1: string Tag
  2: string FullDir
  3: i64 DiskCapacityMB
  4: i64 DiskAvailableMB
  5: map<i32, set<gpid>> HoldingPrimaryReplicas
  6: map<i32, set<gpid>> HoldingSecondaryReplicas
}

// QueryDiskInfoResponse answers QueryDiskInfoRequest.
struct QueryDiskInfoResponse {
  1: error_code Err
  2: i64 TotalCapacityMB
  3: i64 TotalAvailableMB
  4: list<DiskInfo> DiskInfos
}

// ReplicaDiskMigrateRequest moves a replica to another disk of its node.
struct ReplicaDiskMigrateRequest {
  1: gpid PID
  2: string OriginDisk
  3: string TargetDisk
}

// ReplicaDiskMigrateResponse answers ReplicaDiskMigrateRequest.
struct ReplicaDiskMigrateResponse {
  1: error_code Err
  2: string Hint (omit = "zero")
}

// AddNewDiskRequest adds disks to a node.
struct AddNewDiskRequest {
  1: string DiskStr // tag:dir,...
}

// AddNewDiskResponse answers AddNewDiskRequest.
struct AddNewDiskResponse {
  1: error_code Err
  2: string ErrHint (omit = "zero")
}

// DetectHotkeyRequest starts, stops or asks for the search of a hot key.
struct DetectHotkeyRequest {
  1: HotkeyType Type
  2: DetectAction Action
  3: gpid PID
}

// DetectHotkeyResponse answers DetectHotkeyRequest.
struct DetectHotkeyResponse {
  1: error_code Err
  2: string ErrHint (omit = "zero")
  3: string HotkeyResult (omit = "zero")
}

// QueryReplicaInfoRequest asks a node for its replicas.
struct QueryReplicaInfoRequest {
  1: rpc_address Node
  2: host_port HPNode (repeats = "Node")
}

// ReplicaInfo is one replica.
struct ReplicaInfo {
  1: gpid PID
  2: i64 Ballot
  3: PartitionStatus Status
  4: i64 LastCommittedDecree
  5: i64 LastPreparedDecree
  6: i64 LastDurableDecree
  7: string AppType
  8: string DiskTag
  9: optional CompactionStatus ManualCompactStatus
}

// QueryReplicaInfoResponse answers QueryReplicaInfoRequest.
struct QueryReplicaInfoResponse {
  1: error_code Err
  2: list<ReplicaInfo> Replicas
}

// QueryPNDecreeRequest asks a node how far its replica of a partition is.
struct QueryPNDecreeRequest {
  1: gpid PID
  2: rpc_address Node
  3: host_port HPNode (repeats = "Node")
}

// QueryPNDecreeResponse answers QueryPNDecreeRequest.
struct QueryPNDecreeResponse {
  1: error_code Err
  2: i64 LastDecree
}

// NegotiationMessage is both the argument and the result of NEGOTIATION, which clients send only where authentication is on.
struct NegotiationMessage {
  1: NegotiationStatus Status
  2: blob Msg
}
