// Duplication between clusters, asked of meta.

// AddDuplicationRequest starts duplication of a table to another cluster.
struct AddDuplicationRequest {
  1: string AppName
  2: string RemoteClusterName
  3: optional bool IsDuplicatingCheckpoint // nil = true
  4: string RemoteAppName (omit = "zero") // empty: the same name
  5: i32 RemoteReplicaCount (omit = "zero") // 0 = the same
}

// AddDuplicationResponse answers AddDuplicationRequest.
struct AddDuplicationResponse {
  1: error_code Err
  2: i32 AppID
  3: i32 DupID
  4: string Hint (omit = "zero")
  5: string RemoteAppName (omit = "zero")
  6: i32 RemoteReplicaCount (omit = "zero")
}

// QueryDuplicationRequest lists the duplications of a table.
struct QueryDuplicationRequest {
  1: string AppName
}

// DuplicationPartitionState is the progress of one partition.
struct DuplicationPartitionState {
  1: i64 ConfirmedDecree
  2: i64 LastCommittedDecree
}

// DuplicationEntry is one duplication.
struct DuplicationEntry {
  1: i32 DupID
  2: DuplicationStatus Status
  3: string Remote // cluster name
  4: i64 CreateTSMS // unix
  5: optional map<i32, i64> Progress // partition -> confirmed decree
  7: optional DuplicationFailMode FailMode
  8: string RemoteAppName (omit = "zero")
  9: i32 RemoteReplicaCount (omit = "zero")
  10: optional DuplicationMode Mode
  11: optional map<i32, DuplicationPartitionState> PartitionStates
}

// QueryDuplicationResponse answers QueryDuplicationRequest. It has no field 2 and no hint.
struct QueryDuplicationResponse {
  1: error_code Err
  3: i32 AppID
  4: list<DuplicationEntry> EntryList
}

// ModifyDuplicationRequest changes the state of a duplication.
struct ModifyDuplicationRequest {
  1: string AppName
  2: i32 DupID
  3: optional DuplicationStatus Status
  4: optional DuplicationFailMode FailMode
}

// ModifyDuplicationResponse answers ModifyDuplicationRequest.
struct ModifyDuplicationResponse {
  1: error_code Err
  2: i32 AppID
}

// ListDuplicationRequest lists the duplications of all tables whose names match.
struct ListDuplicationRequest {
  1: string AppNamePattern
  2: MatchType MatchType
}

// DuplicationAppState is the duplications of one table.
struct DuplicationAppState {
  1: i32 AppID
  2: map<i32, DuplicationEntry> Duplications
  3: string AppName
  4: i32 PartitionCount
}

// ListDuplicationResponse answers ListDuplicationRequest.
struct ListDuplicationResponse {
  1: error_code Err
  2: string HintMessage
  3: map<string, DuplicationAppState> AppStates
}
