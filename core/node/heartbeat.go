package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// Caller makes control calls to other nodes; a *transport.Transport is one.
type Caller interface {
	// Call posts req as JSON to path at a node-to-node address and decodes the answer into resp.
	Call(ctx context.Context, addr string, path string, req, resp any) error
}

// rollEvery is how long a window of rates and percentiles is.
const rollEvery = 10 * time.Second

// Beat does what is due every second: it looks at disks and replicas, and tells the leader of the control plane, whose answer it puts into
// effect. An error means that this node must not go on; a control plane that cannot be reached is none.
func (n *Node) Beat(ctx context.Context) error {
	n.housekeep()
	hb := n.report()
	n.refusals.observe(n.opts.Clock(), hb, n.handler.deny.Load())
	n.silent = true
	var last error
	impatient := n.impatient
	for range 2 * len(n.opts.Book.metaPeers(n.opts.Metas)) {
		addr := n.nextMeta()
		sent := n.opts.Clock()
		hb.Refusals = n.refusals.Report(sent)
		reply, err := n.call(ctx, addr, n.differ.Tell(hb), impatient)
		impatient = impatient && !errors.Is(err, errSuperseded) // two addresses may be those of one slow leader
		last = err
		if err == nil && reply.Resend {
			n.leader = addr
			n.differ.Forget()
			continue
		}
		if err == nil {
			n.leader = addr
			n.silent = false
			n.alone = 0
			n.differ.Answered(hb, reply)
			n.handler.SetRoles(sent, reply.Roles)
			n.refusals.accepted(sent, n.handler.partitions.lapses())
			n.handler.era.hear(reply, n.opts.Clock())
			n.handler.partitions.setShares(n.opts.Clock(), reply.Shares)
			return n.take(reply)
		}
		n.differ.Forget()
		if errors.Is(err, metaapi.ErrRefused) {
			return n.refuse(err)
		}
		n.leader = leaderIn(err)
		if ctx.Err() != nil {
			return nil
		}
		n.wait(err)
		n.log.Debug("heartbeat not accepted", "addr", addr, "error", err)
	}
	n.warnAlone(last)
	return nil
}

// A node that nobody hears says so after a while, and again and again.
const (
	warnAfter = 10 * time.Second
	warnEvery = time.Minute
)

func (n *Node) warnAlone(err error) {
	now := n.opts.Clock()
	n.alone++
	if n.alone == 1 {
		n.warnAt = now.Add(warnAfter)
	}
	if now.Before(n.warnAt) {
		return
	}
	n.warnAt = now.Add(warnEvery)
	n.log.Warn("no member of the control plane accepts this node's heartbeats: if it was ready, it keeps serving its replicas, but gets no new ones", "error", err)
}

// detailAfter is after how many heartbeats that nobody took a node tells all that it knows.
const detailAfter = 30

// detail adds what a control plane that is lost for good could be rebuilt from.
func (n *Node) detail(hb *metaapi.Heartbeat) {
	hb.Detail = true
	told := map[int32]bool{}
	for _, g := range n.opts.Host.All() {
		st := g.Status()
		i := slices.IndexFunc(hb.Replicas, func(r metaapi.ReplicaReport) bool { return r.Partition == st.ID.Partition && r.Member == st.ID.Member })
		if i >= 0 && hb.Replicas[i].Members == nil {
			hb.Replicas[i].ConfIndex, hb.Replicas[i].Members = st.ConfIndex, reportedMembers(&st)
		}
		if id := st.ID.Partition.Table; !told[id] {
			told[id] = true
			hb.Tables = append(hb.Tables, n.tableOf(id, g))
		}
	}
	for i := range hb.Replicas {
		if r := &hb.Replicas[i]; !told[r.Partition.Table] && json.Valid(r.Condition.Table) {
			told[r.Partition.Table] = true
			hb.Copies.Tables = append(hb.Copies.Tables, r.Condition.Table)
		}
	}
}

// tableOf is what the node was told of a table last, or what the replica has stored.
func (n *Node) tableOf(id int32, g Group) metaapi.Table {
	n.mu.Lock()
	t, ok := n.tables[id]
	n.mu.Unlock()
	if !ok {
		if err := json.Unmarshal(g.Table(), &t); err != nil || t.ID != id {
			return metaapi.Table{ID: id}
		}
	}
	return t
}

func reportedMembers(st *replica.Status) (list []metaapi.Member) {
	for _, m := range st.Members {
		list = append(list, metaapi.Member(m))
	}
	return list
}

func (n *Node) call(ctx context.Context, addr string, hb *metaapi.Heartbeat, impatient bool) (*metaapi.HeartbeatReply, error) {
	ctx, cancel := context.WithTimeout(ctx, n.opts.CallTimeout)
	defer cancel()
	if impatient {
		return beatUnlessSuperseded(ctx, n.opts.Caller, addr, n.opts.Book.metaPeers(n.opts.Metas), hb)
	}
	return endpoint.Heartbeat.Call(ctx, n.opts.Caller, addr, hb)
}

// wait remembers why the node has not joined yet.
func (n *Node) wait(why error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.waits = why
}

// nextMeta is whom to ask: the leader where one is known, else one member after the other.
func (n *Node) nextMeta() string {
	if n.leader != "" {
		return n.leader
	}
	n.asked++
	metas := n.opts.Book.metaPeers(n.opts.Metas)
	return metas[n.asked%len(metas)]
}

// leaderIn is the address that a refusal names, "" when it names none.
func leaderIn(err error) string {
	if other, ok := errors.AsType[*metaapi.NotLeaderError](err); ok {
		return other.Leader
	}
	var call *transport.CallError
	var detail metaapi.NotLeaderError
	if errors.As(err, &call) && len(call.Detail) > 0 && json.Unmarshal(call.Detail, &detail) == nil {
		return detail.Leader
	}
	return ""
}

// housekeep looks after what needs looking after whether or not the control plane is there.
func (n *Node) housekeep() {
	now := n.opts.Clock()
	if now.Sub(n.rolled) >= rollEvery {
		n.rolled = now
		n.handler.Metrics().Roll(now)
	}
	n.handler.Housekeep()
	disks, changed, err := n.disks.look()
	if err != nil {
		n.log.Warn("disk usage cannot be read", "error", err)
	}
	n.mu.Lock()
	n.lastDisks = disks
	n.mu.Unlock()
	if changed {
		n.setDiskFull(n.disks.full)
	}
	n.lookAtSpeed(now)
}

func (n *Node) setDiskFull(full bool) {
	if full {
		n.log.Error("a disk is full or nearly full: writes are refused until space is freed; reads continue, and leaders move to other nodes", "disks", fmt.Sprint(n.disks.dirs))
	} else {
		n.log.Info("the disks have free space again: writes are accepted")
	}
	n.handler.SetDiskFull(full)
	n.opts.Host.SetDiskFull(full)
	if full {
		wake.Signal(n.reclaim)
	}
}

// report says how the node is.
func (n *Node) report() *metaapi.Heartbeat {
	sequence := n.opts.LogSequence()
	n.number++
	n.mu.Lock()
	if !n.joined { // what this process has written since does not make an old disk younger
		sequence = n.opts.StartSequence
	}
	hb := &metaapi.Heartbeat{
		ClusterName: n.opts.Cluster, ClusterUUID: n.opts.Identity.ClusterUUID(), Node: n.opts.Node, Incarnation: n.opts.Identity.Incarnation(),
		ClientAddr: n.clientAddr, PeerAddr: n.opts.PeerAddr, Labels: n.opts.Labels, Version: n.opts.Version,
		StartUnixMS: n.started.UnixMilli(), LogSequence: sequence, ClockMicros: uint64(n.opts.Clock().UnixMicro()),
		Disks: n.lastDisks, Draining: n.draining, Impaired: n.impaired, ImpairedCode: n.impairedCode, Slow: n.onlySlow, TablesVersion: n.tablesVersion,
		CanHold: true, CanMergeTables: true, Number: n.number, ClusterID: n.opts.ClusterID, BackupKeys: n.opts.BackupKeys, MaxReplicas: n.opts.MaxReplicas,
		Reloaded: n.reloaded, Era: n.handler.era.number(), Damage: n.opts.Damage.Report(),
		Versions: metaapi.Versions{Supported: metaapi.NewestVersion, Stored: n.ClusterVersion()},
	}
	n.mu.Unlock()
	hb.Replicas = n.reportReplicas()
	hb.Demands = n.handler.partitions.demands(n.opts.Clock(), hb.Replicas)
	n.reportStopped(hb)
	if n.opts.LinkReports != nil {
		hb.Links = n.opts.LinkReports()
		n.links = len(hb.Links)
	}
	if n.alone >= detailAfter {
		n.detail(hb)
	}
	return hb
}

// refuse remembers why the node must not go on.
func (n *Node) refuse(err error) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.refused = err
	n.handler.refuseAll.Store(true)
	return err
}

// take puts an answer into effect. Orders are left to Obey.
func (n *Node) take(reply *metaapi.HeartbeatReply) error {
	if reply.Refused != "" {
		err := fmt.Errorf("%w: %s", metaapi.ErrRefused, reply.Refused)
		if reply.RefusedForNow && !n.Joined() {
			n.wait(err)
			return nil
		}
		return n.refuse(err)
	}
	if own := n.opts.ClusterID; own != 0 && reply.ClusterID != 0 && own != reply.ClusterID { // older leaders do not check
		return n.refuse(fmt.Errorf("%w: the cluster has id %d, this node is configured for %d: correct cluster.id",
			metaapi.ErrRefused, reply.ClusterID, own))
	}
	err := n.opts.Identity.join(reply.ClusterUUID)
	if err == nil {
		err = n.opts.Identity.BindClusterID(reply.ClusterID)
	}
	if err == nil {
		err = n.opts.Identity.RaiseClusterVersion(reply.ClusterVersion)
	}
	if err != nil {
		if errors.Is(err, ErrForeign) {
			return n.refuse(err)
		}
		n.log.Warn("cluster identity cannot be written, trying again with the next heartbeat", "error", err)
	}
	if err := errors.Join(n.opts.Book.learn(reply.Nodes), n.opts.Book.learnMetas(reply.Metas)); err != nil {
		n.log.Warn("address book cannot be written: after a restart without the control plane this node may not find the others", "error", err)
	}
	if reply.ClusterID != 0 {
		n.opts.Host.SetClusterID(reply.ClusterID)
	}
	n.openGate(reply)
	n.takeTables(reply)
	n.takeCopyOrders(&reply.Copies)
	n.moveBetweenDisks(reply.DiskMove)
	if n.opts.OnGoals != nil && len(reply.Goals) > 0 {
		n.opts.OnGoals(reply.Goals)
	}
	n.pushDescriptors()
	n.mu.Lock()
	n.joined = true
	n.orders = reply
	n.mu.Unlock()
	n.noteAdding(reply)
	if orderCount(reply) > 0 {
		wake.Signal(n.ordered)
	}
	return nil
}

// errWiped is why a replica is held.
var errWiped = errors.New("this node's disk was lost or rolled back since the replica last ran, so it may have forgotten votes and acknowledged writes: " +
	"it will be removed from its group and rebuilt")

// openGate lets replicas take part in their groups, but for those whose memory may have gaps, and those that are to be removed.
func (n *Node) openGate(reply *metaapi.HeartbeatReply) {
	held, leaves := map[keys.ReplicaID]bool{}, map[keys.ReplicaID]bool{}
	for _, id := range reply.Hold {
		held[id] = true
	}
	for _, r := range reply.Copies.Retire {
		leaves[r.Replica] = true
	}
	for _, r := range reply.Remove {
		leaves[keys.ReplicaID{Partition: r.Partition, Member: r.Member}] = true
	}
	for _, g := range n.opts.Host.All() {
		switch {
		case held[g.ID()]:
			g.Hold(errWiped)
			n.handler.Forget(g.ID().Partition)
		case !leaves[g.ID()]:
			g.Admit()
		}
	}
}

// takeTables puts the settings of all tables into effect where they are newer.
func (n *Node) takeTables(reply *metaapi.HeartbeatReply) {
	n.mu.Lock()
	tables, ok := reply.MergeTables(n.tablesVersion, n.tables)
	if !ok {
		n.mu.Unlock()
		return
	}
	n.tablesVersion = reply.TablesVersion
	n.tables = make(map[int32]metaapi.Table, len(tables))
	for _, t := range tables {
		n.tables[t.ID] = t
	}
	n.encodeTables(reply.Tables)
	n.mu.Unlock()
	n.handler.SetTables(tables)
	if n.opts.OnTables != nil {
		n.opts.OnTables(tables)
	}
}

// maxPushes bounds the descriptors that one heartbeat has written to logs.
const maxPushes = 128

// pushDescriptors has leaders write to their log what is new about their table, so that it is there after a restart without the control
// plane, and for whoever reads the log. It has taken effect before.
func (n *Node) pushDescriptors() {
	descriptors, pushed := n.descriptors(), 0
	for _, g := range n.opts.Host.All() {
		want, id := descriptors[g.ID().Partition.Table], g.ID().Partition
		if want == nil || bytes.Equal(want, g.Table()) || !g.Status().Serving || !n.startPush(id) {
			continue
		}
		g.SetTable(want, func(err error) {
			n.endPush(id)
			if err != nil {
				n.log.Debug("table descriptor not written, trying again with the next heartbeat", "partition", id.String(), "error", err)
			}
		})
		pushed++
		if pushed == maxPushes {
			n.Notify() // a switchover of many tables waits for the rest
			return
		}
	}
}

func (n *Node) descriptors() map[int32]json.RawMessage {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.encoded
}

// encodeTables replaces encoded after some tables have changed. The caller holds mu.
func (n *Node) encodeTables(changed []metaapi.Table) {
	out := make(map[int32]json.RawMessage, len(n.tables))
	for id := range n.tables {
		out[id] = n.encoded[id]
	}
	for _, t := range changed {
		raw, err := json.Marshal(t)
		if err != nil {
			n.log.Error("cannot encode a table descriptor", "table", t.Name, "error", err)
		}
		out[t.ID] = raw
	}
	n.encoded = out
}

func (n *Node) startPush(id keys.PartitionID) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pushing[id] {
		return false
	}
	n.pushing[id] = true
	return true
}

func (n *Node) endPush(id keys.PartitionID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.pushing, id)
}
