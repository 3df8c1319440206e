package guard

import (
	"encoding/json"
	"slices"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/services/jobs/tooljobs"
)

// rpcRule is the rule of an RPC.
type rpcRule struct {
	rule
	// rows is set if the rule depends only on the caller and the request's table, so that a
	// connection may remember a permission.
	rows rowAccess
	// describe returns the arguments for the audit log; nil if they are not logged.
	describe func(body []byte) string
}

// rowAccess is a set of Read and Write.
type rowAccess uint8

const (
	readRows rowAccess = 1 << iota
	writeRows
)

func onRows(rows rowAccess, all ...access.Role) rpcRule {
	return rpcRule{rows: rows, rule: rule{allow: func(q *request) error { return q.mayOnID(q.rpc.AppID, all...) }}}
}

var (
	reads  = onRows(readRows, access.Read)
	writes = onRows(writeRows, access.Write)
	// updates answer with stored values, or reveal them through a condition.
	updates = onRows(readRows|writeRows, access.Write, access.Read)
)

func query(allow permit) rpcRule { return rpcRule{rule: rule{allow: allow}} }

type message[T any] interface {
	*T
	wire.Message
}

// argsOf decodes what it can. The handler refuses a body that does not decode.
func argsOf[T any, P message[T]](body []byte) *T {
	args := new(T)
	_ = wire.DecodeArgs(body, P(args))
	return args
}

// change is an audited RPC. A nil allow leaves it to admins.
func change[T any, P message[T]](allow func(*request, *T) error) rpcRule {
	r := rpcRule{rule: rule{allow: adminOnly, audited: true}, describe: func(body []byte) string {
		text, _ := json.Marshal(argsOf[T, P](body[:min(len(body), maxDescribedBytes)])) // plain fields
		return string(text)
	}}
	if allow != nil {
		r.allow = func(q *request) error { return allow(q, argsOf[T, P](q.rpc.Body)) }
	}
	return r
}

// maxDescribedBytes bounds what is decoded for the audit log.
const maxDescribedBytes = 64 << 10

// inFolder is change for an RPC that names storage: a provider, and a path below it.
func inFolder[T any, P message[T]](allow func(*request, *T) error, folder func(*T) (string, []string)) rpcRule {
	r := change[T, P](allow)
	r.names = func(q *request) resources {
		provider, below := folder(argsOf[T, P](q.rpc.Body))
		url, _ := tooljobs.Folder(q.state.cfg.Providers(), provider, below...) // the handler reports the error
		if q.rpc.Name == wire.RPCStartBackupApp {
			return resources{destinations: []string{url}}
		}
		return resources{sources: []string{url}}
	}
	return r
}

// unimplemented RPCs are answered with an error by their handler.
var unimplemented = query(adminOnly)

// readOnlyCommands are the remote commands that a monitor may run.
var readOnlyCommands = []string{"help", "server-info", "server-stat"}

func isReadOnlyCommand(body []byte) bool {
	return slices.Contains(readOnlyCommands, argsOf[wire.CommandRequest](body).Cmd)
}

// rpcRules has every RPC of both listeners (G1), except for the two that authenticate.
var rpcRules = map[string]rpcRule{
	wire.RPCGet: reads, wire.RPCMultiGet: reads, wire.RPCBatchGet: reads, wire.RPCSortkeyCount: reads, wire.RPCTTL: reads,
	// A scanner context belongs to one partition, so a context id is useless with another table's id.
	wire.RPCGetScanner: reads, wire.RPCScan: reads, wire.RPCClearScanner: reads,
	wire.RPCPut: writes, wire.RPCMultiPut: writes, wire.RPCRemove: writes, wire.RPCMultiRemove: writes,
	wire.RPCIncr: updates, wire.RPCIncrShare: updates, wire.RPCCheckAndSet: updates, wire.RPCCheckAndMutate: updates,
	wire.RPCGetVersion: reads, wire.RPCSwap: updates, wire.RPCScanPage: reads, wire.RPCSelect: reads, wire.RPCSwapRows: updates,

	wire.RPCQueryCfg: query(anyRole), wire.RPCListApps: query(anyRole), wire.RPCListNodes: query(anyRole),
	wire.RPCClusterInfo: query(anyRole), wire.RPCGetMaxReplicaCount: query(anyRole), wire.RPCGetAtomicIdempotent: query(anyRole),

	wire.RPCDDDDiagnose: query(monitor), wire.RPCQueryPartitionSplit: query(monitor), wire.RPCQueryManualCompactStatus: query(monitor),
	wire.RPCQueryDuplication: query(monitor), wire.RPCListDuplication: query(monitor), wire.RPCQueryAppInfo: query(monitor),
	wire.RPCQueryDiskInfo: query(monitor), wire.RPCQueryReplicaInfo: query(monitor), wire.RPCQueryPNDecree: query(monitor),
	wire.RPCQueryBackupStatus: query(observer), wire.RPCQueryBackupPolicy: query(observer),
	wire.RPCQueryRestoreStatus: query(observer), wire.RPCQueryBulkLoadStatus: query(observer),

	wire.RPCStartBackupApp: inFolder(
		func(q *request, a *wire.StartBackupAppRequest) error { return q.mayOnID(a.AppID, access.Backup) },
		func(a *wire.StartBackupAppRequest) (string, []string) {
			return a.BackupProviderType, []string{a.BackupPath}
		}),
	wire.RPCStartRestore: inFolder(
		func(q *request, a *wire.StartRestoreRequest) error {
			return q.mayOnAll(access.Backup, a.AppName, a.NewAppName)
		},
		func(a *wire.StartRestoreRequest) (string, []string) {
			return a.BackupProviderName, []string{a.RestorePath}
		}),
	wire.RPCStartBulkLoad: inFolder(
		func(q *request, a *wire.StartBulkLoadRequest) error { return q.mayLoad(a.AppName) },
		func(a *wire.StartBulkLoadRequest) (string, []string) {
			return a.FileProviderType, []string{a.RemoteRootPath, a.ClusterName, a.AppName}
		}),
	wire.RPCControlBulkLoad: change(func(q *request, a *wire.ControlBulkLoadRequest) error { return q.mayLoad(a.AppName) }),
	wire.RPCClearBulkLoad:   change(func(q *request, a *wire.ClearBulkLoadRequest) error { return q.mayLoad(a.AppName) }),

	wire.RPCCommand: change(func(q *request, _ *wire.CommandRequest) error {
		if isReadOnlyCommand(q.rpc.Body) {
			return monitor(q)
		}
		return adminOnly(q)
	}),
	wire.RPCCreateApp:             change[wire.CreateAppRequest](nil),
	wire.RPCDropApp:               change[wire.DropAppRequest](nil),
	wire.RPCRecallApp:             change[wire.RecallAppRequest](nil),
	wire.RPCRenameApp:             change[wire.RenameAppRequest](nil),
	wire.RPCUpdateAppEnv:          change[wire.UpdateAppEnvRequest](nil),
	wire.RPCSetMaxReplicaCount:    change[wire.SetMaxReplicaCountRequest](nil),
	wire.RPCSetAtomicIdempotent:   change[wire.SetAtomicIdempotentRequest](nil),
	wire.RPCControlMeta:           change[wire.ControlMetaRequest](nil),
	wire.RPCProposeBalancer:       change[wire.ProposeBalancerRequest](nil),
	wire.RPCStartPartitionSplit:   change[wire.StartPartitionSplitRequest](nil),
	wire.RPCControlPartitionSplit: change[wire.ControlPartitionSplitRequest](nil),
	wire.RPCStartManualCompact:    change[wire.StartManualCompactRequest](nil),
	wire.RPCDetectHotkey:          change[wire.DetectHotkeyRequest](nil), // it answers with a row's key

	wire.RPCStartRecovery: unimplemented, wire.RPCAddDuplication: unimplemented, wire.RPCModifyDuplication: unimplemented,
	wire.RPCAddBackupPolicy: unimplemented, wire.RPCModifyBackupPolicy: unimplemented,
	wire.RPCReplicaDiskMigrate: unimplemented, wire.RPCAddNewDisk: unimplemented,
}
