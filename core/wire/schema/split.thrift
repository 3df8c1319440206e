// Partition split, asked of meta.

// StartPartitionSplitRequest doubles the partitions of a table.
struct StartPartitionSplitRequest {
  1: string AppName
  2: i32 NewPartitionCount
}

// StartPartitionSplitResponse answers StartPartitionSplitRequest.
struct StartPartitionSplitResponse {
  1: error_code Err
  2: string HintMsg
}

// QueryPartitionSplitRequest asks how far a split is.
struct QueryPartitionSplitRequest {
  1: string AppName
}

// QueryPartitionSplitResponse answers QueryPartitionSplitRequest. Status holds the parents that are not done.
struct QueryPartitionSplitResponse {
  1: error_code Err
  2: i32 NewPartitionCount
  3: map<i32, SplitStatus> Status
  4: string HintMsg (omit = "zero")
}

// ControlPartitionSplitRequest pauses, restarts or cancels a split.
struct ControlPartitionSplitRequest {
  1: string AppName
  2: SplitControl ControlType
  3: i32 ParentPIdx // -1 = all
  4: optional i32 OldPartitionCount // cancel: must be half of the new count
}

// ControlPartitionSplitResponse answers ControlPartitionSplitRequest.
struct ControlPartitionSplitResponse {
  1: error_code Err
  2: string HintMsg (omit = "zero")
}
