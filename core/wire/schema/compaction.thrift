// Manual compaction, asked of meta.

// StartManualCompactRequest starts a compaction of a table.
struct StartManualCompactRequest {
  1: string AppName
  2: optional i64 TriggerTime // unix seconds; nil = now
  3: optional i32 TargetLevel
  4: optional bool Bottommost
  5: optional i32 MaxRunningCount
}

// StartManualCompactResponse answers StartManualCompactRequest.
struct StartManualCompactResponse {
  1: error_code Err
  2: string HintMsg
}

// QueryManualCompactStatusRequest asks how far a compaction is.
struct QueryManualCompactStatusRequest {
  1: string AppName
}

// QueryManualCompactStatusResponse answers QueryManualCompactStatusRequest.
struct QueryManualCompactStatusResponse {
  1: error_code Err
  2: string HintMsg
  3: optional i32 Progress // percent
}
