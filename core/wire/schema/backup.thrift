// Backup and restore, asked of meta.

// StartBackupAppRequest starts a backup of a table.
struct StartBackupAppRequest {
  1: string BackupProviderType
  2: i32 AppID
  3: string BackupPath (omit = "zero")
}

// StartBackupAppResponse answers StartBackupAppRequest.
struct StartBackupAppResponse {
  1: error_code Err
  2: string HintMessage
  3: optional i64 BackupID
}

// QueryBackupStatusRequest asks for one backup of a table, or all.
struct QueryBackupStatusRequest {
  1: i32 AppID
  2: optional i64 BackupID
}

// BackupItem is one backup.
struct BackupItem {
  1: i64 BackupID
  2: string AppName
  3: string BackupProviderType
  4: string BackupPath
  5: i64 StartTimeMS // unix
  6: i64 EndTimeMS // unix; 0 while it runs
  7: bool IsBackupFailed
}

// QueryBackupStatusResponse answers QueryBackupStatusRequest.
struct QueryBackupStatusResponse {
  1: error_code Err
  2: string HintMessage
  3: optional list<BackupItem> BackupItems
}

// AddBackupPolicyRequest adds a schedule of backups.
struct AddBackupPolicyRequest {
  1: string BackupProviderType
  2: string PolicyName
  3: list<i32> AppIDs
  4: i64 BackupIntervalSeconds
  5: i32 BackupHistoryCountToKeep
  6: string StartTime // HH:MM
}

// AddBackupPolicyResponse answers AddBackupPolicyRequest.
struct AddBackupPolicyResponse {
  1: error_code Err
  2: string HintMessage
}

// ModifyBackupPolicyRequest changes a schedule of backups; what is nil stays.
struct ModifyBackupPolicyRequest {
  1: string PolicyName
  2: optional list<i32> AddAppIDs
  3: optional list<i32> RemovalAppIDs
  4: optional i64 NewBackupIntervalSec
  5: optional i32 BackupHistoryCountToKeep
  6: optional bool IsDisable
  7: optional string StartTime
  8: optional bool ForceDisable
}

// ModifyBackupPolicyResponse answers ModifyBackupPolicyRequest.
struct ModifyBackupPolicyResponse {
  1: error_code Err
  2: string HintMessage
}

// QueryBackupPolicyRequest asks for schedules and their newest backups.
struct QueryBackupPolicyRequest {
  1: list<string> PolicyNames // empty: all
  2: i32 BackupInfoCount
}

// PolicyEntry is one schedule.
struct PolicyEntry {
  1: string PolicyName
  2: string BackupProviderType
  3: string BackupIntervalSeconds
  4: set<i32> AppIDs
  5: i32 BackupHistoryCountToKeep
  6: string StartTime
  7: bool IsDisable
}

// BackupEntry is one backup made by a schedule.
struct BackupEntry {
  1: i64 BackupID
  2: i64 StartTimeMS // unix
  3: i64 EndTimeMS // unix
  4: set<i32> AppIDs
}

// QueryBackupPolicyResponse answers QueryBackupPolicyRequest: as many lists of backups as schedules.
struct QueryBackupPolicyResponse {
  1: error_code Err
  2: list<PolicyEntry> Policys
  3: list<list<BackupEntry>> BackupInfos
  4: string HintMsg (omit = "zero")
}

// StartRestoreRequest restores a backup as a new table. CreateAppResponse answers it.
struct StartRestoreRequest {
  1: string ClusterName
  2: string PolicyName
  3: i64 TimeStamp // of the backup: its id
  4: string AppName
  5: i32 AppID
  6: string NewAppName
  7: string BackupProviderName
  8: bool SkipBadPartition
  9: string RestorePath (omit = "zero")
}

// QueryRestoreStatusRequest asks how far a restore is.
struct QueryRestoreStatusRequest {
  1: i32 RestoreAppID
}

// QueryRestoreStatusResponse answers QueryRestoreStatusRequest, per partition.
struct QueryRestoreStatusResponse {
  1: error_code Err
  2: list<error_code> RestoreStatus
  3: list<i32> RestoreProgress // 0 to 1000
}
