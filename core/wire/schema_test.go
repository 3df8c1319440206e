package wire

import (
	"reflect"
	"strings"
	"testing"
)

// schema describes every message for the oracle, independently of schema/*.thrift and its generator.
// A field is ID TYPE NAME; its type may be
//
//	blob err gpid addr   raw pseudo-structs under the type byte of a struct
//	hp:X []hp:X          written only on demand; repeats field X
//	T?                   nil = left out
//	T~                   zero = left out
//
// or a message, an enumeration, []T, set<T> or map<K,V>. Field 0 is a value on its own, without a struct around it.
const schema = `
KeyRequest
	0 rawblob Key
ClearScannerRequest
	0 rawi64 ContextID
UpdateRequest
	1 blob Key
	2 blob Value
	3 i32 ExpireTSSeconds
	100 bool~ WithVersion
UpdateResponse
	1 i32 Error
	2 i32 AppID
	3 i32 PartitionIndex
	4 i64 Decree
	5 string Server
	100 i64~ Version
KeyValue
	1 blob Key
	2 blob Value
	3 i32? ExpireTSSeconds
MultiPutRequest
	1 blob HashKey
	2 []KeyValue KVs
	3 i32 ExpireTSSeconds
MultiRemoveRequest
	1 blob HashKey
	2 []blob SortKeys
	3 i64 MaxCount
MultiRemoveResponse
	1 i32 Error
	2 i64 Count
	3 i32 AppID
	4 i32 PartitionIndex
	5 i64 Decree
	6 string Server
IncrRequest
	1 blob Key
	2 i64 Increment
	3 i32 ExpireTSSeconds
	100 bool~ Decimal
	101 bool~ WithVersion
IncrResponse
	1 i32 Error
	2 i64 NewValue
	3 i32 AppID
	4 i32 PartitionIndex
	5 i64 Decree
	6 string Server
	100 string~ Share
	101 i64~ Version
CheckAndSetRequest
	1 blob HashKey
	2 blob CheckSortKey
	3 CheckType CheckType
	4 blob CheckOperand
	5 bool SetDiffSortKey
	6 blob SetSortKey
	7 blob SetValue
	8 i32 SetExpireTSSeconds
	9 bool ReturnCheckValue
CheckAndSetResponse
	1 i32 Error
	2 bool CheckValueReturned
	3 bool CheckValueExist
	4 blob CheckValue
	5 i32 AppID
	6 i32 PartitionIndex
	7 i64 Decree
	8 string Server
Mutate
	1 MutateOperation Operation
	2 blob SortKey
	3 blob Value
	4 i32 SetExpireTSSeconds
CheckAndMutateRequest
	1 blob HashKey
	2 blob CheckSortKey
	3 CheckType CheckType
	4 blob CheckOperand
	5 []Mutate MutateList
	6 bool ReturnCheckValue
CheckAndMutateResponse
	1 i32 Error
	2 bool CheckValueReturned
	3 bool CheckValueExist
	4 blob CheckValue
	5 i32 AppID
	6 i32 PartitionIndex
	7 i64 Decree
	8 string Server
ReadResponse
	1 i32 Error
	2 blob Value
	3 i32 AppID
	4 i32 PartitionIndex
	6 string Server
TTLResponse
	1 i32 Error
	2 i32 TTLSeconds
	3 i32 AppID
	4 i32 PartitionIndex
	6 string Server
CountResponse
	1 i32 Error
	2 i64 Count
	3 i32 AppID
	4 i32 PartitionIndex
	6 string Server
MultiGetRequest
	1 blob HashKey
	2 []blob SortKeys
	3 i32 MaxKVCount
	4 i32 MaxKVSize
	5 bool NoValue
	6 blob StartSortKey
	7 blob StopSortKey
	8 bool StartInclusive
	9 bool StopInclusive
	10 FilterType SortKeyFilterType
	11 blob SortKeyFilterPattern
	12 bool Reverse
MultiGetResponse
	1 i32 Error
	2 []KeyValue KVs
	3 i32 AppID
	4 i32 PartitionIndex
	6 string Server
	100 string~ Resume
VersionResponse
	1 i32 Error
	2 i64 Version
	3 blob Value
	4 i32 ExpireTSSeconds
	5 i64 NowMicros
SwapRequest
	1 blob HashKey
	2 blob SortKey
	3 i64 Version
	4 Mutate Change
	5 i64 Ticket
	6 bool GiveUp
SelectRequest
	1 blob HashKey
	2 []blob SortKeys
	3 i32 First
	4 bool NoValues
	5 bool UntilPermanent
	6 bool Expiries
SelectedRow
	1 blob SortKey
	2 blob Value
	3 i32 ExpireTSSeconds
	4 bool HasValue
SelectResponse
	1 i32 Error
	2 []SelectedRow Rows
	3 bool More
	4 i64 Version
	5 i64 NowMicros
	6 bool AllExpiries
	7 i32 DefaultTTLSeconds
	8 i32 ClusterVersion
SwapRowsRequest
	1 SelectRequest Select
	2 i64 Version
	3 []Mutate Changes
	4 i64 Ticket
	5 []Mutate Renewals
	6 blob Chosen
	7 Mutate OfChosen
PageRequest
	1 GetScannerRequest Scan
	2 i64 Bookmark
	3 bool~ ByKey
	4 i32~ MaxBytes
PageResponse
	1 i32 Error
	2 []KeyValue KVs
	3 i64 Bookmark
	4 string~ Next
FullKey
	1 blob HashKey
	2 blob SortKey
BatchGetRequest
	1 []FullKey Keys
FullData
	1 blob HashKey
	2 blob SortKey
	3 blob Value
BatchGetResponse
	1 i32 Error
	2 []FullData Data
	3 i32 AppID
	4 i32 PartitionIndex
	6 string Server
GetScannerRequest
	1 blob StartKey
	2 blob StopKey
	3 bool StartInclusive
	4 bool StopInclusive
	5 i32 BatchSize
	6 bool NoValue
	7 FilterType HashKeyFilterType
	8 blob HashKeyFilterPattern
	9 FilterType SortKeyFilterType
	10 blob SortKeyFilterPattern
	11 bool? ValidatePartitionHash
	12 bool~ ReturnExpireTS
	13 bool~ FullScan
	14 bool~ OnlyReturnCount
	100 bool~ FirstRows
ScanRequest
	1 i64 ContextID
ScanResponse
	1 i32 Error
	2 []KeyValue KVs
	3 i64 ContextID
	4 i32 AppID
	5 i32 PartitionIndex
	6 string Server
	7 i32? KVCount
QueryCfgRequest
	1 string AppName
	2 []i32? PartitionIndices
	100 bool~ Here
	101 bool~ WithSite
	102 bool~ WithCluster
	103 bool~ WithCatalog
PartitionConfiguration
	1 gpid PID
	2 i64 Ballot
	3 i32 MaxReplicaCount
	4 addr Primary
	5 []addr Secondaries
	6 []addr LastDrops
	7 i64 LastCommittedDecree
	8 i32 PartitionFlags
	9 hp:Primary HPPrimary
	10 []hp:Secondaries HPSecondaries
	11 []hp:LastDrops HPLastDrops
QueryCfgResponse
	1 err Err
	2 i32 AppID
	3 i32 PartitionCount
	4 bool IsStateful
	5 []PartitionConfiguration Partitions
	100 TableSite? Site
	101 ClusterView? Cluster
ClusterView
	1 string Identity
	2 i32 ID
	3 []string Metas
	4 i32 PairedWith
	5 i64 CatalogTerm
	6 bool OwnsCatalog
	7 bool AcceptsChanges
TableSite
	1 string Cluster
	2 i32 ClusterID
	3 string State
	4 bool Serving
	5 i64 CreateSecond
	6 []SitePeer Peers
	7 int32 Alias
SitePeer
	1 string Cluster
	2 i32 ClusterID
	3 i64 Fence
	4 i64 Reverted
	5 bool CaughtUp
	6 bool Syncing
	7 []string Metas
	8 string Table
AppInfo
	1 AppStatus Status
	2 string AppType
	3 string AppName
	4 i32 AppID
	5 i32 PartitionCount
	6 map<string,string> Envs
	7 bool IsStateful
	8 i32 MaxReplicaCount
	9 i64 ExpireSecond
	10 i64 CreateSecond
	11 i64 DropSecond
	12 bool~ Duplicating
	13 i32 InitPartitionCount
	14 bool~ IsBulkLoading
	15 bool~ AtomicIdempotent
CreateAppOptions
	1 i32 PartitionCount
	2 i32 ReplicaCount
	3 bool SuccessIfExist
	4 string AppType
	5 bool IsStateful
	6 map<string,string> Envs
	7 bool~ AtomicIdempotent
CreateAppRequest
	1 string AppName
	2 CreateAppOptions Options
CreateAppResponse
	1 err Err
	2 i32 AppID
DropAppOptions
	1 bool SuccessIfNotExist
	2 i64~ ReserveSeconds
DropAppRequest
	1 string AppName
	2 DropAppOptions Options
DropAppResponse
	1 err Err
RecallAppRequest
	1 i32 AppID
	2 string NewAppName
RecallAppResponse
	1 err Err
	2 AppInfo Info
RenameAppRequest
	1 string OldAppName
	2 string NewAppName
RenameAppResponse
	1 err Err
	2 string HintMessage
ListAppsRequest
	1 AppStatus Status
	2 string? AppNamePattern
	3 MatchType? MatchType
ListAppsResponse
	1 err Err
	2 []AppInfo Infos
	3 string~ HintMessage
GetMaxReplicaCountRequest
	1 string AppName
GetMaxReplicaCountResponse
	1 err Err
	2 i32 MaxReplicaCount
	3 string HintMessage
SetMaxReplicaCountRequest
	1 string AppName
	2 i32 MaxReplicaCount
SetMaxReplicaCountResponse
	1 err Err
	2 i32 OldMaxReplicaCount
	3 string HintMessage
GetAtomicIdempotentRequest
	1 string AppName
GetAtomicIdempotentResponse
	1 err Err
	2 bool AtomicIdempotent
	3 string HintMessage
SetAtomicIdempotentRequest
	1 string AppName
	2 bool AtomicIdempotent
SetAtomicIdempotentResponse
	1 err Err
	2 bool OldAtomicIdempotent
	3 string HintMessage
UpdateAppEnvRequest
	1 string AppName
	2 EnvOperation Op
	3 []string? Keys
	4 []string? Values
	5 string? ClearPrefix
UpdateAppEnvResponse
	1 err Err
	2 string HintMessage
ListNodesRequest
	1 NodeStatus Status
NodeInfo
	1 NodeStatus Status
	2 addr Node
	3 hp:Node HPNode
ListNodesResponse
	1 err Err
	2 []NodeInfo Infos
ClusterInfoRequest
ClusterInfoResponse
	1 err Err
	2 []string Keys
	3 []string Values
ControlMetaRequest
	1 MetaLevel Level
ControlMetaResponse
	1 err Err
	2 MetaLevel OldLevel
BalanceAction
	1 addr Target
	2 addr Node
	3 ConfigType Type
	5 hp:Target HPTarget
	6 hp:Node HPNode
ProposeBalancerRequest
	1 gpid GPID
	2 []BalanceAction ActionList
	3 bool~ Force
	4 BalanceType? BalanceType
ProposeBalancerResponse
	1 err Err
DDDDiagnoseRequest
	1 gpid PID
DDDNodeInfo
	1 addr Node
	2 i64 DropTimeMS
	3 bool IsAlive
	4 bool IsCollected
	5 i64 Ballot
	6 i64 LastCommittedDecree
	7 i64 LastPreparedDecree
	8 hp:Node HPNode
DDDPartitionInfo
	1 PartitionConfiguration Config
	2 []DDDNodeInfo Dropped
	3 string Reason
DDDDiagnoseResponse
	1 err Err
	2 []DDDPartitionInfo Partitions
StartRecoveryRequest
	1 []addr RecoveryNodes
	2 bool SkipBadNodes
	3 bool SkipLostPartitions
	4 []hp:RecoveryNodes HPRecoveryNodes
StartRecoveryResponse
	1 err Err
	2 string HintMessage
StartPartitionSplitRequest
	1 string AppName
	2 i32 NewPartitionCount
StartPartitionSplitResponse
	1 err Err
	2 string HintMsg
QueryPartitionSplitRequest
	1 string AppName
QueryPartitionSplitResponse
	1 err Err
	2 i32 NewPartitionCount
	3 map<i32,SplitStatus> Status
	4 string~ HintMsg
ControlPartitionSplitRequest
	1 string AppName
	2 SplitControl ControlType
	3 i32 ParentPIdx
	4 i32? OldPartitionCount
ControlPartitionSplitResponse
	1 err Err
	2 string~ HintMsg
AddDuplicationRequest
	1 string AppName
	2 string RemoteClusterName
	3 bool? IsDuplicatingCheckpoint
	4 string~ RemoteAppName
	5 i32~ RemoteReplicaCount
AddDuplicationResponse
	1 err Err
	2 i32 AppID
	3 i32 DupID
	4 string~ Hint
	5 string~ RemoteAppName
	6 i32~ RemoteReplicaCount
QueryDuplicationRequest
	1 string AppName
DuplicationPartitionState
	1 i64 ConfirmedDecree
	2 i64 LastCommittedDecree
DuplicationEntry
	1 i32 DupID
	2 DuplicationStatus Status
	3 string Remote
	4 i64 CreateTSMS
	5 map<i32,i64>? Progress
	7 DuplicationFailMode? FailMode
	8 string~ RemoteAppName
	9 i32~ RemoteReplicaCount
	10 DuplicationMode? Mode
	11 map<i32,DuplicationPartitionState>? PartitionStates
QueryDuplicationResponse
	1 err Err
	3 i32 AppID
	4 []DuplicationEntry EntryList
ModifyDuplicationRequest
	1 string AppName
	2 i32 DupID
	3 DuplicationStatus? Status
	4 DuplicationFailMode? FailMode
ModifyDuplicationResponse
	1 err Err
	2 i32 AppID
ListDuplicationRequest
	1 string AppNamePattern
	2 MatchType MatchType
DuplicationAppState
	1 i32 AppID
	2 map<i32,DuplicationEntry> Duplications
	3 string AppName
	4 i32 PartitionCount
ListDuplicationResponse
	1 err Err
	2 string HintMessage
	3 map<string,DuplicationAppState> AppStates
StartBackupAppRequest
	1 string BackupProviderType
	2 i32 AppID
	3 string~ BackupPath
StartBackupAppResponse
	1 err Err
	2 string HintMessage
	3 i64? BackupID
QueryBackupStatusRequest
	1 i32 AppID
	2 i64? BackupID
BackupItem
	1 i64 BackupID
	2 string AppName
	3 string BackupProviderType
	4 string BackupPath
	5 i64 StartTimeMS
	6 i64 EndTimeMS
	7 bool IsBackupFailed
QueryBackupStatusResponse
	1 err Err
	2 string HintMessage
	3 []BackupItem? BackupItems
AddBackupPolicyRequest
	1 string BackupProviderType
	2 string PolicyName
	3 []i32 AppIDs
	4 i64 BackupIntervalSeconds
	5 i32 BackupHistoryCountToKeep
	6 string StartTime
AddBackupPolicyResponse
	1 err Err
	2 string HintMessage
ModifyBackupPolicyRequest
	1 string PolicyName
	2 []i32? AddAppIDs
	3 []i32? RemovalAppIDs
	4 i64? NewBackupIntervalSec
	5 i32? BackupHistoryCountToKeep
	6 bool? IsDisable
	7 string? StartTime
	8 bool? ForceDisable
ModifyBackupPolicyResponse
	1 err Err
	2 string HintMessage
QueryBackupPolicyRequest
	1 []string PolicyNames
	2 i32 BackupInfoCount
PolicyEntry
	1 string PolicyName
	2 string BackupProviderType
	3 string BackupIntervalSeconds
	4 set<i32> AppIDs
	5 i32 BackupHistoryCountToKeep
	6 string StartTime
	7 bool IsDisable
BackupEntry
	1 i64 BackupID
	2 i64 StartTimeMS
	3 i64 EndTimeMS
	4 set<i32> AppIDs
QueryBackupPolicyResponse
	1 err Err
	2 []PolicyEntry Policys
	3 [][]BackupEntry BackupInfos
	4 string~ HintMsg
StartRestoreRequest
	1 string ClusterName
	2 string PolicyName
	3 i64 TimeStamp
	4 string AppName
	5 i32 AppID
	6 string NewAppName
	7 string BackupProviderName
	8 bool SkipBadPartition
	9 string~ RestorePath
QueryRestoreStatusRequest
	1 i32 RestoreAppID
QueryRestoreStatusResponse
	1 err Err
	2 []err RestoreStatus
	3 []i32 RestoreProgress
StartBulkLoadRequest
	1 string AppName
	2 string ClusterName
	3 string FileProviderType
	4 string RemoteRootPath
	5 bool IngestBehind
StartBulkLoadResponse
	1 err Err
	2 string HintMsg
QueryBulkLoadStatusRequest
	1 string AppName
PartitionBulkLoadState
	1 i32? DownloadProgress
	2 err? DownloadStatus
	3 IngestionStatus? IngestStatus
	4 bool? IsCleanedUp
	5 bool? IsPaused
QueryBulkLoadStatusResponse
	1 err Err
	2 string AppName
	3 BulkLoadStatus AppStatus
	4 []BulkLoadStatus PartitionsStatus
	5 i32 MaxReplicaCount
	6 []map<addr,PartitionBulkLoadState> BulkLoadStates
	7 string~ HintMsg
	8 bool~ IsBulkLoading
ControlBulkLoadRequest
	1 string AppName
	2 BulkLoadControl Type
ControlBulkLoadResponse
	1 err Err
	2 string~ HintMsg
ClearBulkLoadRequest
	1 string AppName
ClearBulkLoadResponse
	1 err Err
	2 string HintMsg
StartManualCompactRequest
	1 string AppName
	2 i64? TriggerTime
	3 i32? TargetLevel
	4 bool? Bottommost
	5 i32? MaxRunningCount
StartManualCompactResponse
	1 err Err
	2 string HintMsg
QueryManualCompactStatusRequest
	1 string AppName
QueryManualCompactStatusResponse
	1 err Err
	2 string HintMsg
	3 i32? Progress
CommandRequest
	1 string Cmd
	2 []string Arguments
CommandResponse
	0 rawstring Text
QueryAppInfoRequest
	1 addr MetaServer
	2 hp:MetaServer HPMetaServer
QueryAppInfoResponse
	1 err Err
	2 []AppInfo Apps
QueryDiskInfoRequest
	1 addr Node
	2 string AppName
	3 hp:Node HPNode
DiskInfo
	1 string Tag
	2 string FullDir
	3 i64 DiskCapacityMB
	4 i64 DiskAvailableMB
	5 map<i32,set<gpid>> HoldingPrimaryReplicas
	6 map<i32,set<gpid>> HoldingSecondaryReplicas
QueryDiskInfoResponse
	1 err Err
	2 i64 TotalCapacityMB
	3 i64 TotalAvailableMB
	4 []DiskInfo DiskInfos
ReplicaDiskMigrateRequest
	1 gpid PID
	2 string OriginDisk
	3 string TargetDisk
ReplicaDiskMigrateResponse
	1 err Err
	2 string~ Hint
AddNewDiskRequest
	1 string DiskStr
AddNewDiskResponse
	1 err Err
	2 string~ ErrHint
DetectHotkeyRequest
	1 HotkeyType Type
	2 DetectAction Action
	3 gpid PID
DetectHotkeyResponse
	1 err Err
	2 string~ ErrHint
	3 string~ HotkeyResult
QueryReplicaInfoRequest
	1 addr Node
	2 hp:Node HPNode
ReplicaInfo
	1 gpid PID
	2 i64 Ballot
	3 PartitionStatus Status
	4 i64 LastCommittedDecree
	5 i64 LastPreparedDecree
	6 i64 LastDurableDecree
	7 string AppType
	8 string DiskTag
	9 CompactionStatus? ManualCompactStatus
QueryReplicaInfoResponse
	1 err Err
	2 []ReplicaInfo Replicas
QueryPNDecreeRequest
	1 gpid PID
	2 addr Node
	3 hp:Node HPNode
QueryPNDecreeResponse
	1 err Err
	2 i64 LastDecree
NegotiationMessage
	1 NegotiationStatus Status
	2 blob Msg
`

// samples is one empty message of every kind, in the order of schema.
var samples = []Message{
	new(KeyRequest),
	new(ClearScannerRequest),
	new(UpdateRequest),
	new(UpdateResponse),
	new(KeyValue),
	new(MultiPutRequest),
	new(MultiRemoveRequest),
	new(MultiRemoveResponse),
	new(IncrRequest),
	new(IncrResponse),
	new(CheckAndSetRequest),
	new(CheckAndSetResponse),
	new(Mutate),
	new(CheckAndMutateRequest),
	new(CheckAndMutateResponse),
	new(ReadResponse),
	new(TTLResponse),
	new(CountResponse),
	new(MultiGetRequest),
	new(MultiGetResponse),
	new(FullKey),
	new(BatchGetRequest),
	new(FullData),
	new(BatchGetResponse),
	new(VersionResponse),
	new(SwapRequest),
	new(SelectRequest),
	new(SelectedRow),
	new(SelectResponse),
	new(SwapRowsRequest),
	new(PageRequest),
	new(PageResponse),
	new(GetScannerRequest),
	new(ScanRequest),
	new(ScanResponse),
	new(QueryCfgRequest),
	new(PartitionConfiguration),
	new(QueryCfgResponse),
	new(ClusterView),
	new(TableSite),
	new(SitePeer),
	new(AppInfo),
	new(CreateAppOptions),
	new(CreateAppRequest),
	new(CreateAppResponse),
	new(DropAppOptions),
	new(DropAppRequest),
	new(DropAppResponse),
	new(RecallAppRequest),
	new(RecallAppResponse),
	new(RenameAppRequest),
	new(RenameAppResponse),
	new(ListAppsRequest),
	new(ListAppsResponse),
	new(GetMaxReplicaCountRequest),
	new(GetMaxReplicaCountResponse),
	new(SetMaxReplicaCountRequest),
	new(SetMaxReplicaCountResponse),
	new(GetAtomicIdempotentRequest),
	new(GetAtomicIdempotentResponse),
	new(SetAtomicIdempotentRequest),
	new(SetAtomicIdempotentResponse),
	new(UpdateAppEnvRequest),
	new(UpdateAppEnvResponse),
	new(ListNodesRequest),
	new(NodeInfo),
	new(ListNodesResponse),
	new(ClusterInfoRequest),
	new(ClusterInfoResponse),
	new(ControlMetaRequest),
	new(ControlMetaResponse),
	new(BalanceAction),
	new(ProposeBalancerRequest),
	new(ProposeBalancerResponse),
	new(DDDDiagnoseRequest),
	new(DDDNodeInfo),
	new(DDDPartitionInfo),
	new(DDDDiagnoseResponse),
	new(StartRecoveryRequest),
	new(StartRecoveryResponse),
	new(StartPartitionSplitRequest),
	new(StartPartitionSplitResponse),
	new(QueryPartitionSplitRequest),
	new(QueryPartitionSplitResponse),
	new(ControlPartitionSplitRequest),
	new(ControlPartitionSplitResponse),
	new(AddDuplicationRequest),
	new(AddDuplicationResponse),
	new(QueryDuplicationRequest),
	new(DuplicationPartitionState),
	new(DuplicationEntry),
	new(QueryDuplicationResponse),
	new(ModifyDuplicationRequest),
	new(ModifyDuplicationResponse),
	new(ListDuplicationRequest),
	new(DuplicationAppState),
	new(ListDuplicationResponse),
	new(StartBackupAppRequest),
	new(StartBackupAppResponse),
	new(QueryBackupStatusRequest),
	new(BackupItem),
	new(QueryBackupStatusResponse),
	new(AddBackupPolicyRequest),
	new(AddBackupPolicyResponse),
	new(ModifyBackupPolicyRequest),
	new(ModifyBackupPolicyResponse),
	new(QueryBackupPolicyRequest),
	new(PolicyEntry),
	new(BackupEntry),
	new(QueryBackupPolicyResponse),
	new(StartRestoreRequest),
	new(QueryRestoreStatusRequest),
	new(QueryRestoreStatusResponse),
	new(StartBulkLoadRequest),
	new(StartBulkLoadResponse),
	new(QueryBulkLoadStatusRequest),
	new(PartitionBulkLoadState),
	new(QueryBulkLoadStatusResponse),
	new(ControlBulkLoadRequest),
	new(ControlBulkLoadResponse),
	new(ClearBulkLoadRequest),
	new(ClearBulkLoadResponse),
	new(StartManualCompactRequest),
	new(StartManualCompactResponse),
	new(QueryManualCompactStatusRequest),
	new(QueryManualCompactStatusResponse),
	new(CommandRequest),
	new(CommandResponse),
	new(QueryAppInfoRequest),
	new(QueryAppInfoResponse),
	new(QueryDiskInfoRequest),
	new(DiskInfo),
	new(QueryDiskInfoResponse),
	new(ReplicaDiskMigrateRequest),
	new(ReplicaDiskMigrateResponse),
	new(AddNewDiskRequest),
	new(AddNewDiskResponse),
	new(DetectHotkeyRequest),
	new(DetectHotkeyResponse),
	new(QueryReplicaInfoRequest),
	new(ReplicaInfo),
	new(QueryReplicaInfoResponse),
	new(QueryPNDecreeRequest),
	new(QueryPNDecreeResponse),
	new(NegotiationMessage),
}

// field is one line of schema.
type field struct {
	id   int16
	typ  string // without the mark of an optional one
	mark byte   // '?', '~' or 0
	name string
}

// fieldsOf is schema, parsed.
var fieldsOf = func() map[string][]field {
	all := make(map[string][]field)
	var message string
	for line := range strings.Lines(schema) {
		words := strings.Fields(line)
		switch {
		case len(words) == 1:
			message = words[0]
			all[message] = nil
		case len(words) == 3:
			all[message] = append(all[message], parseField(words))
		}
	}
	return all
}()

func parseField(words []string) field {
	f := field{typ: words[1], name: words[2]}
	for _, digit := range words[0] {
		f.id = f.id*10 + int16(digit-'0')
	}
	if last := f.typ[len(f.typ)-1]; last == '?' || last == '~' {
		f.mark, f.typ = last, f.typ[:len(f.typ)-1]
	}
	return f
}

// TestSchemaIsComplete holds the schema to the structs, so that the oracle leaves nothing out.
func TestSchemaIsComplete(t *testing.T) {
	if len(samples) != len(fieldsOf) {
		t.Errorf("%d samples, %d messages in the schema", len(samples), len(fieldsOf))
	}
	for _, m := range samples {
		typ := reflect.TypeOf(m).Elem()
		if got, want := len(fieldsOf[typ.Name()]), typ.NumField(); got != want {
			t.Errorf("%s has %d fields in the schema, %d in Go", typ.Name(), got, want)
		}
	}
}
