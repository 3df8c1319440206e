package wire

// AckSuffix makes the name of a response out of that of its request.
const AckSuffix = "_ACK"

// Names of the data RPCs, answered by nodes.
const (
	RPCPut            = "RPC_RRDB_RRDB_PUT"
	RPCMultiPut       = "RPC_RRDB_RRDB_MULTI_PUT"
	RPCRemove         = "RPC_RRDB_RRDB_REMOVE"
	RPCMultiRemove    = "RPC_RRDB_RRDB_MULTI_REMOVE"
	RPCIncr           = "RPC_RRDB_RRDB_INCR"
	RPCCheckAndSet    = "RPC_RRDB_RRDB_CHECK_AND_SET"
	RPCCheckAndMutate = "RPC_RRDB_RRDB_CHECK_AND_MUTATE"
	RPCGet            = "RPC_RRDB_RRDB_GET"
	RPCMultiGet       = "RPC_RRDB_RRDB_MULTI_GET"
	RPCBatchGet       = "RPC_RRDB_RRDB_BATCH_GET"
	RPCSortkeyCount   = "RPC_RRDB_RRDB_SORTKEY_COUNT"
	RPCTTL            = "RPC_RRDB_RRDB_TTL"
	RPCGetScanner     = "RPC_RRDB_RRDB_GET_SCANNER"
	RPCScan           = "RPC_RRDB_RRDB_SCAN"
	RPCClearScanner   = "RPC_RRDB_RRDB_CLEAR_SCANNER"
	// RPCIncrShare is not part of Apache Pegasus. It is RPCIncr on a row that only this site writes.
	RPCIncrShare = "RPC_PEGASUS_INCR_SHARE"
	// RPCGetVersion and the following are not part of it either; see docs/formats/wire.md.
	RPCGetVersion = "RPC_PEGASUS_GET_VERSION"
	RPCSwap       = "RPC_PEGASUS_SWAP"
	RPCScanPage   = "RPC_PEGASUS_SCAN_PAGE"
	RPCSelect     = "RPC_PEGASUS_SELECT"
	RPCSwapRows   = "RPC_PEGASUS_SWAP_ROWS"
)

// Names of the questions to meta.
const (
	RPCQueryCfg                 = "RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX"
	RPCCreateApp                = "RPC_CM_CREATE_APP"
	RPCDropApp                  = "RPC_CM_DROP_APP"
	RPCRecallApp                = "RPC_CM_RECALL_APP"
	RPCRenameApp                = "RPC_CM_RENAME_APP"
	RPCListApps                 = "RPC_CM_LIST_APPS"
	RPCGetMaxReplicaCount       = "RPC_CM_GET_MAX_REPLICA_COUNT"
	RPCSetMaxReplicaCount       = "RPC_CM_SET_MAX_REPLICA_COUNT"
	RPCGetAtomicIdempotent      = "RPC_CM_GET_ATOMIC_IDEMPOTENT"
	RPCSetAtomicIdempotent      = "RPC_CM_SET_ATOMIC_IDEMPOTENT"
	RPCUpdateAppEnv             = "RPC_CM_UPDATE_APP_ENV"
	RPCListNodes                = "RPC_CM_LIST_NODES"
	RPCClusterInfo              = "RPC_CM_CLUSTER_INFO"
	RPCControlMeta              = "RPC_CM_CONTROL_META"
	RPCProposeBalancer          = "RPC_CM_PROPOSE_BALANCER"
	RPCDDDDiagnose              = "RPC_CM_DDD_DIAGNOSE"
	RPCStartRecovery            = "RPC_CM_START_RECOVERY"
	RPCStartPartitionSplit      = "RPC_CM_START_PARTITION_SPLIT"
	RPCQueryPartitionSplit      = "RPC_CM_QUERY_PARTITION_SPLIT"
	RPCControlPartitionSplit    = "RPC_CM_CONTROL_PARTITION_SPLIT"
	RPCAddDuplication           = "RPC_CM_ADD_DUPLICATION"
	RPCQueryDuplication         = "RPC_CM_QUERY_DUPLICATION"
	RPCModifyDuplication        = "RPC_CM_MODIFY_DUPLICATION"
	RPCListDuplication          = "RPC_CM_LIST_DUPLICATION"
	RPCStartBackupApp           = "RPC_CM_START_BACKUP_APP"
	RPCQueryBackupStatus        = "RPC_CM_QUERY_BACKUP_STATUS"
	RPCAddBackupPolicy          = "RPC_CM_ADD_BACKUP_POLICY"
	RPCModifyBackupPolicy       = "RPC_CM_MODIFY_BACKUP_POLICY"
	RPCQueryBackupPolicy        = "RPC_CM_QUERY_BACKUP_POLICY"
	RPCStartRestore             = "RPC_CM_START_RESTORE"
	RPCQueryRestoreStatus       = "RPC_CM_QUERY_RESTORE_STATUS"
	RPCStartBulkLoad            = "RPC_CM_START_BULK_LOAD"
	RPCQueryBulkLoadStatus      = "RPC_CM_QUERY_BULK_LOAD_STATUS"
	RPCControlBulkLoad          = "RPC_CM_CONTROL_BULK_LOAD"
	RPCClearBulkLoad            = "RPC_CM_CLEAR_BULK_LOAD"
	RPCStartManualCompact       = "RPC_CM_START_MANUAL_COMPACT"
	RPCQueryManualCompactStatus = "RPC_CM_QUERY_MANUAL_COMPACT_STATUS"
)

// Names of the tools' questions to one node.
const (
	RPCQueryAppInfo       = "RPC_QUERY_APP_INFO"
	RPCQueryDiskInfo      = "RPC_QUERY_DISK_INFO"
	RPCReplicaDiskMigrate = "RPC_REPLICA_DISK_MIGRATE"
	RPCAddNewDisk         = "RPC_ADD_NEW_DISK"
	RPCDetectHotkey       = "RPC_DETECT_HOTKEY"
	RPCQueryReplicaInfo   = "RPC_QUERY_REPLICA_INFO"
	RPCQueryPNDecree      = "RPC_QUERY_PN_DECREE"
	RPCNegotiation        = "RPC_NEGOTIATION"
)

// Names of the questions to any server.
const (
	RPCCommand = "RPC_CLI_CLI_CALL"
	// RPCAuthenticate is not part of Apache Pegasus. It presents a token over TLS; see docs/formats/wire.md.
	RPCAuthenticate = "RPC_PEGASUS_AUTHENTICATE"
)

// interned holds the names above, so that reading a request allocates none.
var interned = intern(
	RPCPut,
	RPCMultiPut,
	RPCRemove,
	RPCMultiRemove,
	RPCIncr,
	RPCIncrShare,
	RPCGetVersion,
	RPCSwap,
	RPCScanPage,
	RPCSelect,
	RPCSwapRows,
	RPCCheckAndSet,
	RPCCheckAndMutate,
	RPCGet,
	RPCMultiGet,
	RPCBatchGet,
	RPCSortkeyCount,
	RPCTTL,
	RPCGetScanner,
	RPCScan,
	RPCClearScanner,
	RPCQueryCfg,
	RPCCreateApp,
	RPCDropApp,
	RPCRecallApp,
	RPCRenameApp,
	RPCListApps,
	RPCGetMaxReplicaCount,
	RPCSetMaxReplicaCount,
	RPCGetAtomicIdempotent,
	RPCSetAtomicIdempotent,
	RPCUpdateAppEnv,
	RPCListNodes,
	RPCClusterInfo,
	RPCControlMeta,
	RPCProposeBalancer,
	RPCDDDDiagnose,
	RPCStartRecovery,
	RPCStartPartitionSplit,
	RPCQueryPartitionSplit,
	RPCControlPartitionSplit,
	RPCAddDuplication,
	RPCQueryDuplication,
	RPCModifyDuplication,
	RPCListDuplication,
	RPCStartBackupApp,
	RPCQueryBackupStatus,
	RPCAddBackupPolicy,
	RPCModifyBackupPolicy,
	RPCQueryBackupPolicy,
	RPCStartRestore,
	RPCQueryRestoreStatus,
	RPCStartBulkLoad,
	RPCQueryBulkLoadStatus,
	RPCControlBulkLoad,
	RPCClearBulkLoad,
	RPCStartManualCompact,
	RPCQueryManualCompactStatus,
	RPCQueryAppInfo,
	RPCQueryDiskInfo,
	RPCReplicaDiskMigrate,
	RPCAddNewDisk,
	RPCDetectHotkey,
	RPCQueryReplicaInfo,
	RPCQueryPNDecree,
	RPCNegotiation,
	RPCCommand,
	RPCAuthenticate,
)

// internedAcks holds the names of their responses.
var internedAcks = func() map[string]string {
	m := make(map[string]string, len(interned))
	for n := range interned {
		m[n+AckSuffix] = n + AckSuffix
	}
	return m
}()

func intern(names ...string) map[string]string {
	m := make(map[string]string, len(names))
	for _, n := range names {
		m[n] = n
	}
	return m
}

func internName(name []byte) string { return lookUp(interned, name) }

func internAck(name []byte) string { return lookUp(internedAcks, name) }

// lookUp returns the interned form of a name, or a copy of it.
func lookUp(names map[string]string, name []byte) string {
	if n, ok := names[string(name)]; ok {
		return n
	}
	return string(name)
}
