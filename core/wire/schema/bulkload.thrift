// Bulk load, asked of meta.

// StartBulkLoadRequest starts to load files into a table.
struct StartBulkLoadRequest {
  1: string AppName
  2: string ClusterName
  3: string FileProviderType
  4: string RemoteRootPath
  5: bool IngestBehind
}

// StartBulkLoadResponse answers StartBulkLoadRequest.
struct StartBulkLoadResponse {
  1: error_code Err
  2: string HintMsg
}

// QueryBulkLoadStatusRequest asks how far a load is.
struct QueryBulkLoadStatusRequest {
  1: string AppName
}

// PartitionBulkLoadState is the progress of one replica.
struct PartitionBulkLoadState {
  1: optional i32 DownloadProgress // percent
  2: optional error_code DownloadStatus
  3: optional IngestionStatus IngestStatus
  4: optional bool IsCleanedUp
  5: optional bool IsPaused
}

// QueryBulkLoadStatusResponse answers QueryBulkLoadStatusRequest. BulkLoadStates has one map per partition, from node to state; its copy
// that is keyed by host and port (field 9) is neither written nor read.
struct QueryBulkLoadStatusResponse {
  1: error_code Err
  2: string AppName
  3: BulkLoadStatus AppStatus
  4: list<BulkLoadStatus> PartitionsStatus
  5: i32 MaxReplicaCount
  6: list<map<rpc_address, PartitionBulkLoadState>> BulkLoadStates
  7: string HintMsg (omit = "zero")
  8: bool IsBulkLoading (omit = "zero")
}

// ControlBulkLoadRequest pauses, restarts or cancels a load.
struct ControlBulkLoadRequest {
  1: string AppName
  2: BulkLoadControl Type
}

// ControlBulkLoadResponse answers ControlBulkLoadRequest.
struct ControlBulkLoadResponse {
  1: error_code Err
  2: string HintMsg (omit = "zero")
}

// ClearBulkLoadRequest forgets the last load of a table.
struct ClearBulkLoadRequest {
  1: string AppName
}

// ClearBulkLoadResponse answers ClearBulkLoadRequest.
struct ClearBulkLoadResponse {
  1: error_code Err
  2: string HintMsg
}
