package client

import (
	"context"
	"errors"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/retry"
)

// TableSpec is what a new table shall be like.
type TableSpec struct {
	Partitions int               // a power of two, at least 2; the server may bound it
	Replicas   int               // of each partition; 0 means 3
	Envs       map[string]string // settings, see SetTableEnvs
	// IfNotExists makes an existing table of the same shape as good as a new one.
	IfNotExists bool
}

// TableStatus is the state of a table.
type TableStatus string

// The states of a table.
const (
	TableAvailable TableStatus = "available"
	TableCreating  TableStatus = "creating"
	TableDropping  TableStatus = "dropping"
	TableDropped   TableStatus = "dropped" // its data is kept until TableInfo.Expires
	TableRecalling TableStatus = "recalling"
	TableFailed    TableStatus = "failed" // it could not be created or dropped
)

// TableInfo describes a table.
type TableInfo struct {
	ID         int32
	Name       string
	Status     TableStatus
	Partitions int
	Replicas   int
	Envs       map[string]string
	Created    time.Time
	Dropped    time.Time // zero for a table that was not dropped
	Expires    time.Time // when the data of a dropped table goes away
}

// PartitionInfo says who holds a partition, as the meta servers see it.
type PartitionInfo struct {
	Index     int
	Ballot    int64  // grows with each change; below 0 for a partition that does not serve yet
	Leader    string // host:port, "" when there is none
	Followers []string
}

// NodeInfo describes a data node.
type NodeInfo struct {
	Addr  string
	Alive bool
}

// CreateTable makes a table, waits until each of its partitions has a leader, and returns a handle of it.
func (c *Client) CreateTable(ctx context.Context, name string, spec TableSpec) (*Table, error) {
	ctx, cancel := context.WithDeadline(ctx, c.deadline(ctx))
	defer cancel()
	replicas := spec.Replicas
	if replicas == 0 {
		replicas = 3
	}
	args := &wire.CreateAppRequest{AppName: name, Options: wire.CreateAppOptions{
		PartitionCount: clampInt32(spec.Partitions), ReplicaCount: clampInt32(replicas), SuccessIfExist: spec.IfNotExists,
		AppType: "pegasus", IsStateful: true, Envs: spec.Envs,
	}}
	for n := 1; ; n++ {
		_, err := command(ctx, c, "create_table", name, wire.RPCCreateApp, args, createAnswer)
		if err == nil {
			return c.awaitTable(ctx, name, time.Now())
		}
		// Another client is creating it. Its shape is compared once it exists.
		var refusal *Error
		creating := errors.As(err, &refusal) && refusal.Code == Code(wire.ErrBusyCreating)
		if !creating || !spec.IfNotExists || retry.Sleep(ctx, pause(n)) != nil {
			return nil, err
		}
	}
}

// createAnswer adds a hint, because the protocol's answer has no reason.
func createAnswer(r *wire.CreateAppResponse) (wire.ErrorCode, string) {
	if r.Err == wire.ErrInvalidParameters {
		return r.Err, "check the name, the envs, that Partitions is a power of two, that the cluster has as many nodes " +
			"as Replicas (default 3), and that an existing table has the same shape"
	}
	return r.Err, ""
}

// awaitTable waits until every partition of a table that was made at some time has a leader. An older route may be that of a table which had this name
// before, and which still takes writes for a moment.
func (c *Client) awaitTable(ctx context.Context, name string, made time.Time) (*Table, error) {
	for n := 1; ; n++ {
		t, err := c.Table(ctx, name)
		if err == nil && !t.router.current.Load().asked.Before(made) && t.led() {
			return t, nil
		}
		if errors.Is(err, ErrClosed) || errors.Is(err, ErrDenied) {
			return nil, err
		}
		if err == nil {
			t.router.renew(t.router.current.Load())
		}
		if retry.Sleep(ctx, pause(n)) != nil {
			return nil, &Error{
				Op: "create_table", Table: name, Partition: -1, Outcome: ErrUnavailable, Cause: because(err, ctx.Err()),
				Hint: "the table was created, but some of its partitions have no leader yet",
			}
		}
	}
}

// led says whether every partition has a leader.
func (t *Table) led() bool {
	for _, n := range t.router.current.Load().leaders {
		if n == nil {
			return false
		}
	}
	return true
}

// DropOptions of DropTable.
type DropOptions struct {
	// KeepData is how long the data is kept, for RecallTable. 0 means the server's default, which is seven days.
	KeepData time.Duration
	// IfExists makes a table that does not exist no error.
	IfExists bool
}

// DropTable drops a table. Its name is free at once.
func (c *Client) DropTable(ctx context.Context, name string, opts DropOptions) error {
	args := &wire.DropAppRequest{AppName: name, Options: wire.DropAppOptions{
		SuccessIfNotExist: opts.IfExists, ReserveSeconds: int64((opts.KeepData + time.Second - 1) / time.Second),
	}}
	_, err := command(ctx, c, "drop_table", name, wire.RPCDropApp, args,
		func(r *wire.DropAppResponse) (wire.ErrorCode, string) { return r.Err, "" })
	return err
}

// RecallTable brings a dropped table back, with its data, under newName or, where that is empty, under its old one. Ids of dropped tables
// come from Tables.
func (c *Client) RecallTable(ctx context.Context, id int32, newName string) (TableInfo, error) {
	resp, err := command(ctx, c, "recall_table", newName, wire.RPCRecallApp, &wire.RecallAppRequest{AppID: id, NewAppName: newName},
		func(r *wire.RecallAppResponse) (wire.ErrorCode, string) { return r.Err, "" })
	if err != nil {
		return TableInfo{}, err
	}
	return tableInfo(&resp.Info), nil
}

// RenameTable gives a table another name. Handles of the old name keep using the table until they ask
// for a route again, which may be never: see Table.FollowName.
func (c *Client) RenameTable(ctx context.Context, name, newName string) error {
	_, err := command(ctx, c, "rename_table", name, wire.RPCRenameApp, &wire.RenameAppRequest{OldAppName: name, NewAppName: newName},
		func(r *wire.RenameAppResponse) (wire.ErrorCode, string) { return r.Err, r.HintMessage })
	return err
}

// Tables lists all tables in the order of their ids, the dropped ones whose data is still kept included.
func (c *Client) Tables(ctx context.Context) ([]TableInfo, error) {
	resp, err := ask(ctx, c, "list_tables", "", wire.RPCListApps, &wire.ListAppsRequest{},
		func(r *wire.ListAppsResponse) (wire.ErrorCode, string) { return r.Err, r.HintMessage })
	if err != nil {
		return nil, err
	}
	infos := make([]TableInfo, len(resp.Infos))
	for i := range resp.Infos {
		infos[i] = tableInfo(&resp.Infos[i])
	}
	return infos, nil
}

// TableInfo describes the table of this name.
func (c *Client) TableInfo(ctx context.Context, name string) (TableInfo, error) {
	infos, err := c.Tables(ctx)
	if err != nil {
		return TableInfo{}, err
	}
	for _, info := range infos {
		if info.Name == name && info.Status != TableDropped {
			return info, nil
		}
	}
	return TableInfo{}, &Error{Op: "table_info", Table: name, Partition: -1, Outcome: ErrTableNotFound}
}

func tableInfo(a *wire.AppInfo) TableInfo {
	return TableInfo{
		ID: a.AppID, Name: a.AppName, Status: tableStatus(a.Status), Partitions: int(a.PartitionCount), Replicas: int(a.MaxReplicaCount),
		Envs: a.Envs, Created: unix(a.CreateSecond), Dropped: unix(a.DropSecond), Expires: unix(a.ExpireSecond),
	}
}

func tableStatus(s wire.AppStatus) TableStatus {
	switch s {
	case wire.AppStatusAvailable:
		return TableAvailable
	case wire.AppStatusCreating:
		return TableCreating
	case wire.AppStatusDropping:
		return TableDropping
	case wire.AppStatusDropped:
		return TableDropped
	case wire.AppStatusRecalling:
		return TableRecalling
	}
	return TableFailed
}

// unix is a time in seconds; the zero time for 0.
func unix(seconds int64) time.Time {
	if seconds <= 0 {
		return time.Time{}
	}
	return time.Unix(seconds, 0)
}

// SetTableEnvs changes settings of a table; others stay. Nodes hear of it within seconds.
func (c *Client) SetTableEnvs(ctx context.Context, name string, envs map[string]string) error {
	args := &wire.UpdateAppEnvRequest{AppName: name, Op: wire.EnvSet}
	for key, value := range envs {
		args.Keys, args.Values = append(args.Keys, key), append(args.Values, value)
	}
	return c.updateEnvs(ctx, "set_table_envs", args)
}

// DeleteTableEnvs takes settings of a table back to their defaults.
func (c *Client) DeleteTableEnvs(ctx context.Context, name string, keys ...string) error {
	return c.updateEnvs(ctx, "delete_table_envs", &wire.UpdateAppEnvRequest{AppName: name, Op: wire.EnvDel, Keys: keys})
}

// ClearTableEnvs takes all settings that begin with prefix and a dot back to their defaults; all settings where prefix is empty.
func (c *Client) ClearTableEnvs(ctx context.Context, name, prefix string) error {
	return c.updateEnvs(ctx, "clear_table_envs", &wire.UpdateAppEnvRequest{AppName: name, Op: wire.EnvClear, ClearPrefix: &prefix})
}

func (c *Client) updateEnvs(ctx context.Context, op string, args *wire.UpdateAppEnvRequest) error {
	_, err := command(ctx, c, op, args.AppName, wire.RPCUpdateAppEnv, args,
		func(r *wire.UpdateAppEnvResponse) (wire.ErrorCode, string) { return r.Err, r.HintMessage })
	return err
}

// TablePartitions lists the partitions of a table in the order of their index.
func (c *Client) TablePartitions(ctx context.Context, name string) ([]PartitionInfo, error) {
	resp, err := ask(ctx, c, "list_partitions", name, wire.RPCQueryCfg, &wire.QueryCfgRequest{AppName: name, Here: true},
		func(r *wire.QueryCfgResponse) (wire.ErrorCode, string) { return r.Err, "" })
	if err != nil {
		return nil, err
	}
	infos := make([]PartitionInfo, len(resp.Partitions))
	for i := range resp.Partitions {
		p := &resp.Partitions[i]
		infos[i] = PartitionInfo{Index: int(p.PID.Index), Ballot: p.Ballot, Leader: p.Primary.String()}
		for _, a := range p.Secondaries {
			infos[i].Followers = append(infos[i].Followers, a.String())
		}
	}
	return infos, nil
}

// Nodes lists the data nodes that the meta servers know.
func (c *Client) Nodes(ctx context.Context) ([]NodeInfo, error) {
	resp, err := ask(ctx, c, "list_nodes", "", wire.RPCListNodes, &wire.ListNodesRequest{},
		func(r *wire.ListNodesResponse) (wire.ErrorCode, string) { return r.Err, "" })
	if err != nil {
		return nil, err
	}
	infos := make([]NodeInfo, len(resp.Infos))
	for i, n := range resp.Infos {
		infos[i] = NodeInfo{Addr: n.Node.String(), Alive: n.Status == wire.NodeStatusAlive}
	}
	return infos, nil
}

// ClusterInfo returns what the leading meta server says of its cluster, by name: "cluster_name", "primary_meta_server", "meta_servers"
// and others.
func (c *Client) ClusterInfo(ctx context.Context) (map[string]string, error) {
	resp, err := ask(ctx, c, "cluster_info", "", wire.RPCClusterInfo, &wire.ClusterInfoRequest{},
		func(r *wire.ClusterInfoResponse) (wire.ErrorCode, string) { return r.Err, "" })
	if err != nil {
		return nil, err
	}
	info := map[string]string{}
	for i, key := range resp.Keys {
		if i < len(resp.Values) {
			info[key] = resp.Values[i]
		}
	}
	return info, nil
}

// message is a wire.Message that is a pointer to T.
type message[T any] interface {
	*T
	wire.Message
}

// answer takes the code and the hint out of an answer.
type answer[P any] func(P) (code wire.ErrorCode, hint string)

// ask gets an answer from the leading meta server to something that changes nothing.
func ask[T any, P message[T]](ctx context.Context, c *Client, op, table, rpc string, args wire.Message, of answer[P]) (P, error) {
	return consult(ctx, c, op, table, rpc, args, of, c.metas.ask)
}

// command has the leading meta server change something, once.
func command[T any, P message[T]](ctx context.Context, c *Client, op, table, rpc string, args wire.Message, of answer[P]) (P, error) {
	return consult(ctx, c, op, table, rpc, args, of, c.metas.command)
}

func consult[T any, P message[T]](ctx context.Context, c *Client, op, table, rpc string, args wire.Message, of answer[P],
	put func(context.Context, string, *question) (*reply, error)) (P, error) {
	ctx, cancel := context.WithDeadline(ctx, c.deadline(ctx))
	defer cancel()
	r, err := put(ctx, op, &question{
		rpc: rpc, args: args,
		result: func() wire.Message { return P(new(T)) },
		judge: func(m wire.Message) (wire.ErrorCode, string) {
			if cfg, ok := m.(*wire.QueryCfgResponse); ok {
				return judgeTable(cfg)
			}
			code, _ := of(m.(P))
			return code, ""
		},
	})
	if err != nil {
		return nil, err
	}
	resp := r.result.(P)
	if code, hint := of(resp); code != wire.ErrOK {
		return nil, metaError(op, table, r.addr, Code(code), hint)
	}
	return resp, nil
}

// metaOutcomes are the outcomes of the codes with which the leading meta server refuses something. It has done nothing then.
var metaOutcomes = map[Code]error{
	Code(wire.ErrAppNotExist):       ErrTableNotFound,
	Code(wire.ErrObjectNotFound):    ErrTableNotFound,
	Code(wire.ErrAppDropped):        ErrTableNotFound,
	Code(wire.ErrBusyDropping):      ErrTableNotFound,
	Code(wire.ErrAppExist):          ErrTableExists,
	Code(wire.ErrBusyCreating):      ErrUnavailable,
	Code(wire.ErrBusy):              ErrBusy,
	Code(wire.ErrInvalidParameters): ErrInvalid,
	Code(wire.ErrInvalidState):      ErrDisabled,
	Code(wire.ErrStateFreezed):      ErrDisabled,
	Code(wire.ErrOperationDisabled): ErrDisabled,
	Code(wire.ErrSplitting):         ErrDisabled,
	Code(wire.ErrACLDeny):           ErrDenied,
	Code(wire.ErrNotImplemented):    ErrUnsupported,
}

// metaError is the error of what the leading meta server refused. cause is what it says about it, "" for nothing.
func metaError(op, table, addr string, code Code, cause string) error {
	e := &Error{Op: op, Table: table, Partition: -1, Addr: addr, Attempt: 1, Code: code, Outcome: metaOutcomes[code]}
	if e.Outcome == nil {
		e.Outcome = ErrInternal
	}
	if cause != "" {
		e.Cause = errors.New(cause)
	}
	return e
}
