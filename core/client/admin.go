package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// TableSpec describes a table for [Client.CreateTable].
type TableSpec struct {
	Partitions int               // required: a power of two from 2 to 4,096
	Replicas   int               // replicas per partition, or ClusterDefault; 0 means 3
	Envs       map[string]string // table settings; see Client.SetTableEnvs
	// IfNotExists makes CreateTable succeed if the table already exists with the same Partitions,
	// Replicas and Envs.
	IfNotExists bool
}

// ClusterDefault as [TableSpec.Replicas] leaves the count to the cluster. It is 1 on a node that was
// started with --dev, so the same program runs there and in production.
const ClusterDefault = -1

// TableStatus is the lifecycle state of a table.
type TableStatus string

// The states of a table.
const (
	TableAvailable TableStatus = "available"
	TableCreating  TableStatus = "creating"
	TableDropping  TableStatus = "dropping"
	TableDropped   TableStatus = "dropped" // the data is retained until TableInfo.Expires
	TableRecalling TableStatus = "recalling"
	TableFailed    TableStatus = "failed" // creating or dropping the table failed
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
	Dropped    time.Time // zero unless the table was dropped
	Expires    time.Time // when a dropped table's data is deleted
}

// PartitionInfo describes the replicas of a partition, as known to the meta servers.
type PartitionInfo struct {
	Index     int
	Ballot    int64  // increases with each change; negative until the partition serves
	Leader    string // host:port, or empty if there is no leader
	Followers []string
}

// NodeInfo describes a data node.
type NodeInfo struct {
	Addr  string
	Alive bool
}

// CreateTable creates a table, waits until every partition has a leader, and returns its handle.
//
// The error matches [ErrTableExists] if the name is taken and spec.IfNotExists is not set, and
// [ErrInvalid] if the server rejects the name or spec. If the deadline passes while waiting for
// leaders, the error matches [ErrUnavailable], but the table exists.
func (c *Client) CreateTable(ctx context.Context, name string, spec TableSpec) (*Table, error) {
	if spec.Replicas < ClusterDefault {
		return nil, invalid("create_table", name, "TableSpec.Replicas is %d: give a positive number, or ClusterDefault", spec.Replicas)
	}
	ctx, cancel := context.WithDeadline(ctx, c.deadline(ctx))
	defer cancel()
	replicas := cmp.Or(spec.Replicas, 3) // ClusterDefault is sent as 0
	args := &wire.CreateAppRequest{AppName: name, Options: wire.CreateAppOptions{
		PartitionCount: clampInt32(spec.Partitions), ReplicaCount: clampInt32(replicas), SuccessIfExist: spec.IfNotExists,
		AppType: "pegasus", IsStateful: true, Envs: spec.Envs,
	}}
	for n := 1; ; n++ {
		_, err := command(ctx, c, "create_table", name, wire.RPCCreateApp, args, createAnswer)
		if err == nil {
			return c.awaitTable(ctx, name, time.Now())
		}
		// Another client is creating the table. The server compares the specs once it exists.
		var refusal *Error
		creating := errors.As(err, &refusal) && refusal.Code == Code(wire.ErrBusyCreating)
		if !creating || !spec.IfNotExists || retry.Sleep(ctx, pause(n)) != nil {
			return nil, err
		}
	}
}

// createAnswer adds a hint, because the protocol's response carries no reason.
func createAnswer(r *wire.CreateAppResponse) (wire.ErrorCode, string) {
	if r.Err == wire.ErrInvalidParameters {
		return r.Err, "check the name, the envs, that Partitions is a power of two, that the cluster has as many nodes " +
			"as Replicas (default 3; see ClusterDefault), and that an existing table has the same shape"
	}
	return r.Err, ""
}

// awaitTable waits for a route, queried no earlier than made, in which every partition has a
// leader. An older route may belong to a previous table of that name, which accepts writes briefly.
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

// led reports whether every partition has a leader.
func (t *Table) led() bool {
	return !slices.Contains(t.router.current.Load().leaders, nil)
}

// DropOptions configures [Client.DropTable].
type DropOptions struct {
	// KeepData is how long the data is retained for [Client.RecallTable], rounded up to whole
	// seconds. Zero selects the server's setting, by default seven days. It must not be negative.
	KeepData time.Duration
	// IfExists makes DropTable succeed if the table does not exist.
	IfExists bool
}

// DropTable drops a table and frees its name immediately. The error matches [ErrTableNotFound] if
// the table does not exist and opts.IfExists is not set.
func (c *Client) DropTable(ctx context.Context, name string, opts DropOptions) error {
	if opts.KeepData < 0 {
		return invalid("drop_table", name, "DropOptions.KeepData is %s: give a second or more, or 0 for the server's setting", opts.KeepData)
	}
	args := &wire.DropAppRequest{AppName: name, Options: wire.DropAppOptions{
		SuccessIfNotExist: opts.IfExists, ReserveSeconds: int64((opts.KeepData + time.Second - 1) / time.Second),
	}}
	_, err := command(ctx, c, "drop_table", name, wire.RPCDropApp, args,
		func(r *wire.DropAppResponse) (wire.ErrorCode, string) { return r.Err, "" })
	return err
}

// RecallTable undoes the drop of a table whose data is still retained. The table gets newName, or
// its old name if newName is empty. [Client.Tables] lists the ids of dropped tables.
func (c *Client) RecallTable(ctx context.Context, id int32, newName string) (TableInfo, error) {
	resp, err := command(ctx, c, "recall_table", newName, wire.RPCRecallApp, &wire.RecallAppRequest{AppID: id, NewAppName: newName},
		func(r *wire.RecallAppResponse) (wire.ErrorCode, string) { return r.Err, "" })
	if err != nil {
		return TableInfo{}, err
	}
	return tableInfo(&resp.Info), nil
}

// RenameTable renames a table. Handles opened under the old name keep using the table until they
// refresh their route, which may never happen; see [Table.FollowName].
func (c *Client) RenameTable(ctx context.Context, name, newName string) error {
	_, err := command(ctx, c, "rename_table", name, wire.RPCRenameApp, &wire.RenameAppRequest{OldAppName: name, NewAppName: newName},
		func(r *wire.RenameAppResponse) (wire.ErrorCode, string) { return r.Err, r.HintMessage })
	return err
}

// Tables lists all tables in id order, including dropped tables whose data is still retained.
func (c *Client) Tables(ctx context.Context) ([]TableInfo, error) {
	resp, err := consult(ctx, c, "list_tables", "", wire.RPCListApps, &wire.ListAppsRequest{},
		func(r *wire.ListAppsResponse) (wire.ErrorCode, string) { return r.Err, r.HintMessage }, c.askOwner)
	if err != nil {
		return nil, err
	}
	infos := make([]TableInfo, len(resp.Infos))
	for i := range resp.Infos {
		infos[i] = tableInfo(&resp.Infos[i])
	}
	return infos, nil
}

// TableInfo describes the named table. The error matches [ErrTableNotFound] if the table does not
// exist or was dropped.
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

// unix converts Unix seconds to a time, and 0 to the zero time.
func unix(seconds int64) time.Time {
	if seconds <= 0 {
		return time.Time{}
	}
	return time.Unix(seconds, 0)
}

// SetTableEnvs sets the given table settings, and leaves the others unchanged. Nodes apply the
// change within seconds. docs/reference/envs.md in the repository lists the settings.
func (c *Client) SetTableEnvs(ctx context.Context, name string, envs map[string]string) error {
	args := &wire.UpdateAppEnvRequest{AppName: name, Op: wire.EnvSet}
	for key, value := range envs {
		args.Keys, args.Values = append(args.Keys, key), append(args.Values, value)
	}
	return c.updateEnvs(ctx, "set_table_envs", args)
}

// DeleteTableEnvs resets the given table settings to their defaults.
func (c *Client) DeleteTableEnvs(ctx context.Context, name string, keys ...string) error {
	return c.updateEnvs(ctx, "delete_table_envs", &wire.UpdateAppEnvRequest{AppName: name, Op: wire.EnvDel, Keys: keys})
}

// ClearTableEnvs resets the table settings whose names begin with prefix and a dot. An empty prefix
// resets all settings.
func (c *Client) ClearTableEnvs(ctx context.Context, name, prefix string) error {
	return c.updateEnvs(ctx, "clear_table_envs", &wire.UpdateAppEnvRequest{AppName: name, Op: wire.EnvClear, ClearPrefix: &prefix})
}

func (c *Client) updateEnvs(ctx context.Context, op string, args *wire.UpdateAppEnvRequest) error {
	_, err := command(ctx, c, op, args.AppName, wire.RPCUpdateAppEnv, args,
		func(r *wire.UpdateAppEnvResponse) (wire.ErrorCode, string) { return r.Err, r.HintMessage })
	return err
}

// TablePartitions lists the partitions of a table in index order.
func (c *Client) TablePartitions(ctx context.Context, name string) ([]PartitionInfo, error) {
	resp, err := ask(ctx, c, "list_partitions", name, wire.RPCQueryCfg, &wire.QueryCfgRequest{AppName: name, Here: true},
		func(r *wire.QueryCfgResponse) (wire.ErrorCode, string) { return r.Err, "" })
	if err != nil {
		return nil, err
	}
	return partitionInfos(resp), nil
}

func partitionInfos(resp *wire.QueryCfgResponse) []PartitionInfo {
	infos := make([]PartitionInfo, len(resp.Partitions))
	for i := range resp.Partitions {
		p := &resp.Partitions[i]
		infos[i] = PartitionInfo{Index: int(p.PID.Index), Ballot: p.Ballot, Leader: p.Primary.String()}
		for _, a := range p.Secondaries {
			infos[i].Followers = append(infos[i].Followers, a.String())
		}
	}
	return infos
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

// ClusterInfo returns the meta leader's description of the cluster. Its keys include
// "cluster_name", "primary_meta_server" and "meta_servers".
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

// answer extracts the error code and the hint from a response.
type answer[P any] func(P) (code wire.ErrorCode, hint string)

// ask sends a read-only request, and returns the meta leader's response.
func ask[T any, P message[T]](ctx context.Context, c *Client, op, table, rpc string, args wire.Message, of answer[P]) (P, error) {
	return consult(ctx, c, op, table, rpc, args, of, c.metas.ask)
}

// command sends a change to the meta leader, which applies it at most once.
func command[T any, P message[T]](ctx context.Context, c *Client, op, table, rpc string, args wire.Message, of answer[P]) (P, error) {
	return consult(ctx, c, op, table, rpc, args, of, c.commandOwner)
}

func consult[T any, P message[T]](ctx context.Context, c *Client, op, table, rpc string, args wire.Message, of answer[P],
	put func(context.Context, string, *question) (*reply, error)) (_ P, err error) {
	ctx, end := c.begin(ctx, Call{Op: op, Table: table})
	defer end.with(&err)
	ctx, cancel := context.WithDeadline(ctx, c.deadline(ctx))
	defer cancel()
	r, err := put(ctx, op, &question{
		rpc: rpc, args: args, observed: callOf(ctx, c.opts.Observer.Attempt != nil),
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

// metaOutcomes maps the meta leader's rejections to errors. A rejected request had no effect.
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

// metaError returns the error for a rejection by the meta leader. cause is its explanation, or "".
func metaError(op, table, addr string, code Code, cause string) error {
	e := &Error{Op: op, Table: table, Partition: -1, Addr: addr, Attempt: 1, Code: code, Outcome: metaOutcomes[code]}
	e.Unknown = code == Code(wire.ErrTimeout) // the leader could not tell whether its write was committed
	if e.Outcome == nil {
		e.Outcome = ErrInternal
	}
	if cause != "" {
		e.Cause = errors.New(cause)
	}
	return e
}
