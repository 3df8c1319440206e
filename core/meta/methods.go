package meta

import (
	"github.com/pegasuskv/pegasus/core/wire"
)

// methods are the RPCs that meta implements. An RPC that is only in refusals is not supported over
// this protocol.
var methods = map[string]method{
	wire.RPCQueryCfg:  queryCfg,
	wire.RPCCreateApp: createApp,
	wire.RPCDropApp:   dropApp,
	wire.RPCCommand:   remoteCommand,

	wire.RPCStartPartitionSplit:   startSplitRPC,
	wire.RPCQueryPartitionSplit:   query(querySplitRPC),
	wire.RPCControlPartitionSplit: controlSplitRPC,

	wire.RPCRecallApp: write(func(tx *tx, q *wire.RecallAppRequest) (wire.Message, outcome) {
		t, out := tx.recallTable(q.AppID, q.NewAppName)
		if t == nil {
			return nil, out
		}
		return &wire.RecallAppResponse{Err: out.code, Info: appInfo(t)}, out
	}),
	wire.RPCRenameApp: write(func(tx *tx, q *wire.RenameAppRequest) (wire.Message, outcome) {
		return nil, tx.renameTable(q.OldAppName, q.NewAppName)
	}),
	wire.RPCUpdateAppEnv: write(func(tx *tx, q *wire.UpdateAppEnvRequest) (wire.Message, outcome) {
		return nil, tx.updateEnvs(q)
	}),
	wire.RPCSetMaxReplicaCount: write(func(tx *tx, q *wire.SetMaxReplicaCountRequest) (wire.Message, outcome) {
		old, out := tx.setReplicas(q.AppName, q.MaxReplicaCount)
		return &wire.SetMaxReplicaCountResponse{Err: out.code, OldMaxReplicaCount: old, HintMessage: out.hint}, out
	}),
	wire.RPCSetAtomicIdempotent: write(func(tx *tx, q *wire.SetAtomicIdempotentRequest) (wire.Message, outcome) {
		old, out := tx.setAtomicIdempotent(q.AppName, q.AtomicIdempotent)
		return &wire.SetAtomicIdempotentResponse{Err: out.code, OldAtomicIdempotent: old, HintMessage: out.hint}, out
	}),
	wire.RPCControlMeta: write(func(tx *tx, q *wire.ControlMetaRequest) (wire.Message, outcome) {
		old, out := tx.setLevel(Level(q.Level))
		return &wire.ControlMetaResponse{Err: out.code, OldLevel: wire.MetaLevel(old)}, out
	}),
	wire.RPCProposeBalancer: write(func(tx *tx, q *wire.ProposeBalancerRequest) (wire.Message, outcome) {
		return nil, tx.propose(q)
	}),

	wire.RPCListApps: query(func(l *leading, q *wire.ListAppsRequest) (wire.Message, outcome) { return l.state.listApps(q) }),
	wire.RPCListNodes: query(func(l *leading, q *wire.ListNodesRequest) (wire.Message, outcome) {
		return l.nodes.listNodes(q), done
	}),
	wire.RPCClusterInfo: query(func(l *leading, _ *wire.ClusterInfoRequest) (wire.Message, outcome) {
		return l.clusterInfo(), done
	}),
	wire.RPCDDDDiagnose: query(func(l *leading, q *wire.DDDDiagnoseRequest) (wire.Message, outcome) {
		return l.parts.diagnose(q.PID), done
	}),
	wire.RPCGetMaxReplicaCount: query(func(l *leading, q *wire.GetMaxReplicaCountRequest) (wire.Message, outcome) {
		t, out := l.state.tableNamed(q.AppName)
		if t == nil {
			return nil, out
		}
		return &wire.GetMaxReplicaCountResponse{Err: wire.ErrOK, MaxReplicaCount: t.ReplicaCount}, done
	}),
	wire.RPCGetAtomicIdempotent: query(func(l *leading, q *wire.GetAtomicIdempotentRequest) (wire.Message, outcome) {
		t, out := l.state.tableNamed(q.AppName)
		if t == nil {
			return nil, out
		}
		return &wire.GetAtomicIdempotentResponse{Err: wire.ErrOK, AtomicIdempotent: t.AtomicIdempotent}, done
	}),
}

// refusals build each RPC's error response. RPCs that start jobs are missing, because they are
// handled before they reach the Service.
var refusals = map[string]func(outcome) wire.Message{
	wire.RPCQueryCfg:  func(o outcome) wire.Message { return &wire.QueryCfgResponse{Err: o.code, IsStateful: true} },
	wire.RPCCreateApp: func(o outcome) wire.Message { return &wire.CreateAppResponse{Err: o.code, AppID: -1} },
	wire.RPCDropApp:   func(o outcome) wire.Message { return &wire.DropAppResponse{Err: o.code} },
	wire.RPCRecallApp: func(o outcome) wire.Message {
		return &wire.RecallAppResponse{Err: o.code, Info: wire.AppInfo{InitPartitionCount: -1}}
	},
	wire.RPCRenameApp: func(o outcome) wire.Message { return &wire.RenameAppResponse{Err: o.code, HintMessage: o.hint} },
	wire.RPCListApps:  func(o outcome) wire.Message { return &wire.ListAppsResponse{Err: o.code, HintMessage: o.hint} },
	wire.RPCUpdateAppEnv: func(o outcome) wire.Message {
		return &wire.UpdateAppEnvResponse{Err: o.code, HintMessage: o.hint}
	},
	wire.RPCGetMaxReplicaCount: func(o outcome) wire.Message {
		return &wire.GetMaxReplicaCountResponse{Err: o.code, HintMessage: o.hint}
	},
	wire.RPCSetMaxReplicaCount: func(o outcome) wire.Message {
		return &wire.SetMaxReplicaCountResponse{Err: o.code, HintMessage: o.hint}
	},
	wire.RPCGetAtomicIdempotent: func(o outcome) wire.Message {
		return &wire.GetAtomicIdempotentResponse{Err: o.code, HintMessage: o.hint}
	},
	wire.RPCSetAtomicIdempotent: func(o outcome) wire.Message {
		return &wire.SetAtomicIdempotentResponse{Err: o.code, HintMessage: o.hint}
	},
	wire.RPCListNodes:   func(o outcome) wire.Message { return &wire.ListNodesResponse{Err: o.code} },
	wire.RPCClusterInfo: func(o outcome) wire.Message { return &wire.ClusterInfoResponse{Err: o.code} },
	wire.RPCControlMeta: func(o outcome) wire.Message {
		return &wire.ControlMetaResponse{Err: o.code, OldLevel: wire.MetaLevelInvalid}
	},
	wire.RPCProposeBalancer: func(o outcome) wire.Message { return &wire.ProposeBalancerResponse{Err: o.code} },
	wire.RPCDDDDiagnose:     func(o outcome) wire.Message { return &wire.DDDDiagnoseResponse{Err: o.code} },
	wire.RPCStartRecovery: func(o outcome) wire.Message {
		return &wire.StartRecoveryResponse{Err: o.code, HintMessage: o.hint}
	},

	wire.RPCStartPartitionSplit: func(o outcome) wire.Message {
		return &wire.StartPartitionSplitResponse{Err: o.code, HintMsg: o.hint}
	},
	wire.RPCQueryPartitionSplit: func(o outcome) wire.Message {
		return &wire.QueryPartitionSplitResponse{Err: o.code, HintMsg: o.hint}
	},
	wire.RPCControlPartitionSplit: func(o outcome) wire.Message {
		return &wire.ControlPartitionSplitResponse{Err: o.code, HintMsg: o.hint}
	},
	wire.RPCAddDuplication: func(o outcome) wire.Message {
		return &wire.AddDuplicationResponse{Err: o.code, Hint: o.hint}
	},
	wire.RPCQueryDuplication:  func(o outcome) wire.Message { return &wire.QueryDuplicationResponse{Err: o.code} },
	wire.RPCModifyDuplication: func(o outcome) wire.Message { return &wire.ModifyDuplicationResponse{Err: o.code} },
	wire.RPCListDuplication: func(o outcome) wire.Message {
		return &wire.ListDuplicationResponse{Err: o.code, HintMessage: o.hint}
	},
	wire.RPCAddBackupPolicy: func(o outcome) wire.Message {
		return &wire.AddBackupPolicyResponse{Err: o.code, HintMessage: o.hint}
	},
	wire.RPCModifyBackupPolicy: func(o outcome) wire.Message {
		return &wire.ModifyBackupPolicyResponse{Err: o.code, HintMessage: o.hint}
	},
	wire.RPCQueryBackupPolicy: func(o outcome) wire.Message {
		return &wire.QueryBackupPolicyResponse{Err: o.code, HintMsg: o.hint}
	},
	wire.RPCQueryRestoreStatus: func(o outcome) wire.Message { return &wire.QueryRestoreStatusResponse{Err: o.code} },
	wire.RPCStartManualCompact: func(o outcome) wire.Message {
		return &wire.StartManualCompactResponse{Err: o.code, HintMsg: o.hint}
	},
	wire.RPCQueryManualCompactStatus: func(o outcome) wire.Message {
		return &wire.QueryManualCompactStatusResponse{Err: o.code, HintMsg: o.hint}
	},
}

// elsewhere has hints that name the alternative to an unsupported RPC.
var elsewhere = map[string]string{
	wire.RPCStartRecovery: "the control plane keeps its state in its own raft group and recovers automatically; if that group is permanently lost, see `pegasus unsafe`",
}

func notImplemented(name string) outcome {
	hint, ok := elsewhere[name]
	if !ok {
		hint = "not available over this protocol: use the pegasus command line"
	}
	return outcome{code: wire.ErrNotImplemented, hint: name + ": " + hint}
}
