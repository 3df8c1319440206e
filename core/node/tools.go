package node

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node/command"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/wire"
)

// tools answers what tools ask a node about itself.
type tools struct {
	n        *Node
	commands *command.Set
}

// Ask implements Tools.
func (t *tools) Ask(name string, body []byte) (answer wire.Message, err error, known bool) {
	switch name {
	case wire.RPCCommand:
		answer, err = asked(body, t.command)
	case wire.RPCQueryAppInfo:
		answer, err = asked(body, t.appInfo)
	case wire.RPCQueryDiskInfo:
		answer, err = asked(body, t.diskInfo)
	case wire.RPCQueryReplicaInfo:
		answer, err = asked(body, t.replicaInfo)
	case wire.RPCQueryPNDecree:
		answer, err = asked(body, t.decree)
	case wire.RPCReplicaDiskMigrate:
		answer, err = asked(body, refuseMigration)
	case wire.RPCAddNewDisk:
		answer, err = asked(body, refuseDisk)
	case wire.RPCDetectHotkey:
		answer, err = asked(body, t.n.detectHotkey)
	default:
		return nil, nil, false
	}
	return answer, err, true
}

// asked decodes a request for the function that answers it.
func asked[Q any, QP messageOf[Q]](body []byte, answer func(*Q) wire.Message) (wire.Message, error) {
	var args Q
	if err := wire.DecodeArgs(body, QP(&args)); err != nil {
		return nil, err
	}
	return answer(&args), nil
}

func (t *tools) command(req *wire.CommandRequest) wire.Message {
	return &wire.CommandResponse{Text: t.commands.Run(req.Cmd, req.Arguments)}
}

// statuses lists the replicas of a table (0: of all), by partition.
func (t *tools) statuses(table int32) (out []replica.Status) {
	for _, g := range t.n.opts.Host.All() {
		if table == 0 || g.ID().Partition.Table == table {
			out = append(out, g.Status())
		}
	}
	slices.SortFunc(out, func(a, b replica.Status) int {
		x, y := a.ID.Partition, b.ID.Partition
		return cmp.Or(cmp.Compare(x.Table, y.Table), cmp.Compare(x.Index, y.Index))
	})
	return out
}

// tablesHere lists the tables that this node has replicas of.
func (t *tools) tablesHere() (out []metaapi.Table) {
	seen := map[int32]bool{}
	for _, g := range t.n.opts.Host.All() {
		id := g.ID().Partition
		if seen[id.Table] {
			continue
		}
		seen[id.Table] = true
		if p := t.n.handler.partitions.get(id); p != nil {
			out = append(out, p.policy.Load().table)
		}
	}
	slices.SortFunc(out, func(a, b metaapi.Table) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

var appStatus = map[metaapi.TableStatus]wire.AppStatus{
	metaapi.TableCreating: wire.AppStatusCreating, metaapi.TableAvailable: wire.AppStatusAvailable, metaapi.TableDropped: wire.AppStatusDropped,
}

func (t *tools) appInfo(*wire.QueryAppInfoRequest) wire.Message {
	resp := &wire.QueryAppInfoResponse{Err: wire.ErrOK}
	for _, table := range t.tablesHere() {
		resp.Apps = append(resp.Apps, wire.AppInfo{
			Status: appStatus[table.Status], AppType: table.AppType, AppName: table.Name, AppID: table.ID, PartitionCount: table.PartitionCount,
			Envs: table.Envs, IsStateful: true, MaxReplicaCount: table.ReplicaCount, ExpireSecond: table.DropExpireUnix,
			CreateSecond: table.CreateUnix, DropSecond: table.DropUnix, InitPartitionCount: -1, AtomicIdempotent: table.AtomicIdempotent,
		})
	}
	return resp
}

const mega = 1 << 20

func (t *tools) diskInfo(req *wire.QueryDiskInfoRequest) wire.Message {
	table, ok := t.tableNamed(req.AppName)
	if !ok {
		return &wire.QueryDiskInfoResponse{Err: wire.ErrObjectNotFound}
	}
	replicas := t.statuses(table)
	resp := &wire.QueryDiskInfoResponse{Err: wire.ErrOK}
	for _, d := range t.n.disksNow() {
		info := wire.DiskInfo{
			Tag: diskTag(d.Dir, t.n.opts.DataDirs), FullDir: d.Dir, DiskCapacityMB: int64(d.CapacityBytes / mega), DiskAvailableMB: int64(d.AvailableBytes / mega),
			HoldingPrimaryReplicas: map[int32][]keys.PartitionID{}, HoldingSecondaryReplicas: map[int32][]keys.PartitionID{},
		}
		for _, st := range replicas {
			held := info.HoldingSecondaryReplicas
			if st.Role == string(metaapi.RoleLeader) {
				held = info.HoldingPrimaryReplicas
			}
			if id := st.ID.Partition; t.dirOf(st.ID) == d.Dir {
				held[id.Table] = append(held[id.Table], id)
			}
		}
		resp.TotalCapacityMB += info.DiskCapacityMB
		resp.TotalAvailableMB += info.DiskAvailableMB
		resp.DiskInfos = append(resp.DiskInfos, info)
	}
	return resp
}

func (n *Node) disksNow() []metaapi.Disk {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.lastDisks
}

// dirOf is the entry of Options.DataDirs that holds a replica.
func (t *tools) dirOf(id keys.ReplicaID) string {
	dir := t.n.diskOf(id)
	if dir == "" && len(t.n.opts.DataDirs) > 0 {
		return t.n.opts.DataDirs[0]
	}
	return dir
}

// diskTag names one of dirs for tools: by its last element, or by its whole path if that is shared.
func diskTag(dir string, dirs []string) string {
	base := filepath.Base(dir)
	if slices.ContainsFunc(dirs, func(other string) bool { return other != dir && filepath.Base(other) == base }) {
		return strings.ReplaceAll(strings.Trim(filepath.Clean(dir), "/"), "/", "_")
	}
	return base
}

// tableNamed finds the id of a table that is here; "" stands for all of them, id 0.
func (t *tools) tableNamed(name string) (id int32, ok bool) {
	if name == "" {
		return 0, true
	}
	for _, table := range t.tablesHere() {
		if table.Name == name {
			return table.ID, true
		}
	}
	return 0, false
}

func (t *tools) replicaInfo(*wire.QueryReplicaInfoRequest) wire.Message {
	resp := &wire.QueryReplicaInfoResponse{Err: wire.ErrOK}
	for _, st := range t.statuses(0) {
		var compaction *wire.CompactionStatus
		if s := t.n.compactions.status(st.ID.Partition); s != wire.CompactionIdle {
			compaction = &s
		}
		resp.Replicas = append(resp.Replicas, wire.ReplicaInfo{
			PID: st.ID.Partition, Ballot: int64(st.Term), Status: partitionStatus(&st), LastCommittedDecree: int64(st.Commit),
			LastPreparedDecree: int64(st.LastIndex), LastDurableDecree: int64(st.Applied), AppType: "pegasus", DiskTag: diskTag(t.dirOf(st.ID), t.n.opts.DataDirs),
			ManualCompactStatus: compaction,
		})
	}
	return resp
}

func partitionStatus(st *replica.Status) wire.PartitionStatus {
	switch {
	case st.Quarantined != "":
		return wire.PartitionError
	case st.Role == string(metaapi.RoleLeader):
		return wire.PartitionPrimary
	case st.Role == string(metaapi.RoleLearner):
		return wire.PartitionPotentialSecondary
	case st.Role == string(metaapi.RoleFollower):
		return wire.PartitionSecondary
	}
	return wire.PartitionInactive
}

func (t *tools) decree(req *wire.QueryPNDecreeRequest) wire.Message {
	g := t.n.opts.Host.Find(req.PID)
	if g == nil {
		return &wire.QueryPNDecreeResponse{Err: wire.ErrObjectNotFound}
	}
	return &wire.QueryPNDecreeResponse{Err: wire.ErrOK, LastDecree: int64(g.Status().LastIndex)}
}

func refuseMigration(*wire.ReplicaDiskMigrateRequest) wire.Message {
	return &wire.ReplicaDiskMigrateResponse{Err: wire.ErrOperationDisabled, Hint: "the control plane moves replicas between the disks of node.data_dirs by itself: see pegasus cluster balance"}
}

func refuseDisk(*wire.AddNewDiskRequest) wire.Message {
	return &wire.AddNewDiskResponse{Err: wire.ErrOperationDisabled, ErrHint: "a disk cannot be added to a running node: add its directory to node.data_dirs, and restart the node"}
}

// list is the remote commands of a node.
func (t *tools) list() []command.Command {
	n := t.n
	commands := []command.Command{
		command.ServerInfo(command.Info{
			Version: n.opts.Version, BuildType: "release", GitSHA: n.opts.Commit, StartTime: n.started.Format(time.DateTime),
		}),
		command.ServerStat(t.stat),
		command.Bool("replica.deny-client", "Drop all data requests from clients without a response.",
			func() bool { return n.handler.deny.Load() }, n.denyClients),
		command.Int("replica.slow-request-threshold-ms", "Threshold in milliseconds for logging a request as slow; 0 = never.", 0, 3_600_000,
			func() int64 { return n.handler.slow.threshold.Load() / int64(time.Millisecond) }, func(ms int64) { n.handler.slow.threshold.Store(ms * int64(time.Millisecond)) }),
		{Names: []string{"replica.query-app-envs"}, Usage: partitionsUsage, Help: "Table settings in effect on this node.", Run: t.appEnvs},
		{Names: []string{"replica.query-progress"}, Usage: partitionsUsage, Help: "Log positions of the replicas.", Run: t.progress},
		{Names: []string{"replica.digest"}, Usage: partitionsUsage, Help: "A digest of each replica's rows, with its applied index. Replicas of a partition at the same index must have equal digests. Reads every row.", Run: t.digests},
		{Names: []string{"replica.release-all-reserved-memory"}, Help: "Return unused memory to the operating system.", Run: releaseMemory},
		{Names: []string{"system.queue"}, Help: "Queue lengths.", Run: t.queues},
		ConfigDump(n.opts.Settings),
	}
	return append(commands, command.PerfCounters(n.perfCounters, n.opts.Clock)...)
}

const partitionsUsage = "[app_id|app_id.partition_index ...]"

func releaseMemory([]string) string {
	debug.FreeOSMemory()
	return "OK"
}

func (t *tools) stat() string {
	roles := map[string]int{}
	for _, st := range t.statuses(0) {
		roles[st.Role]++
	}
	return fmt.Sprintf("replicas: %d leaders, %d followers, %d learners, %d candidates; %s",
		roles["leader"], roles["follower"], roles["learner"], roles["candidate"], t.queues(nil))
}

func (t *tools) queues([]string) string {
	h := t.n.handler
	return fmt.Sprintf("queued reads: %d, reads waiting for a quorum: %d, delayed requests: %d, scans: %d",
		h.reads.Len(), h.waits.Len(), h.delays.Len(), h.contexts.Len())
}

// ConfigDump is the remote command that lists settings; nil has none.
func ConfigDump(s Settings) command.Command {
	run := func([]string) string {
		if s == nil {
			return "no settings are shown"
		}
		var b strings.Builder
		for _, x := range s.List() {
			fmt.Fprintf(&b, "[%s] %s = %s\n", x.Section, x.Name, x.Value)
		}
		return b.String()
	}
	return command.Command{Names: []string{"config-dump"}, Help: "The settings that this node runs with.", Run: run}
}

// selected picks replicas by arguments: a table's id, or a partition's. None picks all.
func (t *tools) selected(args []string) ([]replica.Status, error) {
	all := t.statuses(0)
	if len(args) == 0 {
		return all, nil
	}
	var out []replica.Status
	for _, arg := range args {
		want, table, err := selection(arg)
		if err != nil {
			return nil, err
		}
		for _, st := range all {
			if id := st.ID.Partition; id == want || table && id.Table == want.Table {
				out = append(out, st)
			}
		}
	}
	return out, nil
}

// selection reads one argument.
func selection(arg string) (id keys.PartitionID, table bool, _ error) {
	if n, err := strconv.ParseInt(arg, 10, 32); err == nil && n > 0 {
		return keys.PartitionID{Table: int32(n)}, true, nil
	}
	id, err := keys.ParsePartitionID(arg)
	return id, false, err
}

// describe answers with one JSON value for each selected replica.
func (t *tools) describe(args []string, what func(st *replica.Status) any) string {
	statuses, err := t.selected(args)
	if err != nil {
		return command.JSON(map[string]string{"error": "ERR: " + err.Error()})
	}
	out := map[string]any{}
	for i := range statuses {
		out[statuses[i].ID.Partition.String()] = what(&statuses[i])
	}
	return command.JSON(out)
}

func (t *tools) appEnvs(args []string) string {
	return t.describe(args, func(st *replica.Status) any {
		envs := map[string]string{}
		if p := t.n.handler.partitions.get(st.ID.Partition); p != nil && p.policy.Load().table.Envs != nil {
			envs = p.policy.Load().table.Envs
		}
		return envs
	})
}

// progressOf is what replica.query-progress tells of one replica.
type progressOf struct {
	Role      string `json:"role"`
	Term      uint64 `json:"term"`
	Committed uint64 `json:"committed"`
	Applied   uint64 `json:"applied"`
	Last      uint64 `json:"last"`
}

func (t *tools) progress(args []string) string {
	return t.describe(args, func(st *replica.Status) any {
		return progressOf{Role: st.Role, Term: st.Term, Committed: st.Commit, Applied: st.Applied, Last: st.LastIndex}
	})
}

// digestOf is what replica.digest tells of one replica.
type digestOf struct {
	Member  uint64 `json:"member"`
	Applied uint64 `json:"applied"`
	Digest  string `json:"digest"`
	Rows    uint64 `json:"rows"`
	Bytes   uint64 `json:"bytes"`
	Error   string `json:"error,omitempty"`
}

func (t *tools) digests(args []string) string {
	return t.describe(args, func(st *replica.Status) any {
		out := digestOf{Member: st.ID.Member}
		if err := out.read(t.n.opts.Host.Find(st.ID.Partition)); err != nil {
			out.Error = err.Error()
		}
		return out
	})
}

// read computes the digest of a replica's rows, from a snapshot: meanwhile the replica goes on.
func (d *digestOf) read(g Group) error {
	if g == nil {
		return replica.ErrClosed
	}
	var snap *engine.Snapshot
	if err := g.ReadApplied(func(v replica.View) error { snap = v.Engine().NewSnapshot(); return nil }); err != nil {
		return err
	}
	return errors.Join(d.fill(snap), snap.Close())
}

// fill reads a snapshot to its end. Expired rows count until they are removed: replicas remove them at the same index.
func (d *digestOf) fill(snap *engine.Snapshot) (err error) {
	applied, err := snap.Applied()
	if err != nil {
		return err
	}
	it, err := snap.NewIter(engine.IterOptions{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	rows := digest.NewHasher(digest.Options{})
	for ok := it.First(); ok; ok = it.Next() {
		v, err := it.Value()
		if err != nil {
			return err
		}
		if err := rows.Add(it.Key(), v); err != nil {
			return err
		}
	}
	sum := rows.Digest()
	d.Applied = applied.Index
	d.Digest = sum.Sum.String()
	d.Rows = sum.Rows
	d.Bytes = sum.Bytes
	return it.Error()
}
