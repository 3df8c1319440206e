package clienttest

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
)

func now() uint32 { return keys.ExpiryNow(time.Now()) }

// serveMeta answers a request at a meta server. The caller holds mu.
func (c *Cluster) serveMeta(index int, req *wire.Request) (wire.ErrorCode, wire.Message) {
	serve := metaHandlers[req.Name]
	if serve == nil {
		return wire.ErrHandlerNotFound, nil
	}
	return wire.ErrOK, serve(c, index == c.leader, req.Body)
}

// metaHandler serves a meta request if leads is set, and otherwise rejects it.
type metaHandler func(c *Cluster, leads bool, body []byte) wire.Message

// onLeader returns a handler that calls serve on the leader. refuse builds the error responses.
func onLeader[T any, P message[T]](serve func(c *Cluster, args P) wire.Message, refuse func(code wire.ErrorCode) wire.Message) metaHandler {
	return func(c *Cluster, leads bool, body []byte) wire.Message {
		args := P(new(T))
		switch {
		case !leads:
			return refuse(wire.ErrForwardToOthers)
		case wire.DecodeArgs(body, args) != nil:
			return refuse(wire.ErrInvalidParameters)
		}
		return serve(c, args)
	}
}

var metaHandlers map[string]metaHandler

func init() {
	metaHandlers = map[string]metaHandler{
		wire.RPCQueryCfg: serveQueryCfg,
		wire.RPCCreateApp: onLeader((*Cluster).createApp,
			func(e wire.ErrorCode) wire.Message { return &wire.CreateAppResponse{Err: e} }),
		wire.RPCDropApp: onLeader((*Cluster).dropApp,
			func(e wire.ErrorCode) wire.Message { return &wire.DropAppResponse{Err: e} }),
		wire.RPCRecallApp: onLeader((*Cluster).recallApp,
			func(e wire.ErrorCode) wire.Message { return &wire.RecallAppResponse{Err: e} }),
		wire.RPCRenameApp: onLeader((*Cluster).renameApp,
			func(e wire.ErrorCode) wire.Message { return &wire.RenameAppResponse{Err: e} }),
		wire.RPCListApps: onLeader((*Cluster).listApps,
			func(e wire.ErrorCode) wire.Message { return &wire.ListAppsResponse{Err: e} }),
		wire.RPCUpdateAppEnv: onLeader((*Cluster).updateEnv,
			func(e wire.ErrorCode) wire.Message { return &wire.UpdateAppEnvResponse{Err: e} }),
		wire.RPCListNodes: onLeader((*Cluster).listNodes,
			func(e wire.ErrorCode) wire.Message { return &wire.ListNodesResponse{Err: e} }),
		wire.RPCClusterInfo: onLeader((*Cluster).clusterInfo,
			func(e wire.ErrorCode) wire.Message { return &wire.ClusterInfoResponse{Err: e} }),
	}
}

// address packs the address of a server; all of them listen on IPv4.
func address(servers []*server, index int) wire.Address {
	if index < 0 {
		return 0
	}
	a, err := wire.ParseAddress(servers[index].addr)
	if err != nil {
		panic(err)
	}
	return a
}

func serveQueryCfg(c *Cluster, leads bool, body []byte) wire.Message {
	if !leads {
		resp := &wire.QueryCfgResponse{Err: wire.ErrForwardToOthers, IsStateful: true}
		if c.leader >= 0 {
			resp.Partitions = []wire.PartitionConfiguration{{Primary: address(c.metas, c.leader)}}
		}
		return resp
	}
	var args wire.QueryCfgRequest
	if wire.DecodeArgs(body, &args) != nil {
		return &wire.QueryCfgResponse{Err: wire.ErrInvalidParameters, IsStateful: true}
	}
	t := c.find(args.AppName)
	if t == nil {
		return &wire.QueryCfgResponse{Err: wire.ErrObjectNotFound, IsStateful: true}
	}
	resp := c.queryCfg(t)
	if args.WithSite {
		resp.Site = cmp.Or(t.site, &wire.TableSite{Cluster: "clienttest", ClusterID: 1, State: wire.SiteUnlinked, Serving: true})
	}
	return resp
}

// SetSite sets what the cluster tells clients of several sites about a table. A table that is
// neither unlinked nor a writer refuses writes. The fake duplicates no rows.
func (c *Cluster) SetSite(table string, site wire.TableSite) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.find(table).site = &site
}

func (c *Cluster) queryCfg(t *table) *wire.QueryCfgResponse {
	resp := &wire.QueryCfgResponse{Err: wire.ErrOK, AppID: t.id, PartitionCount: int32(len(t.partitions)), IsStateful: true}
	for i, p := range t.partitions {
		pc := wire.PartitionConfiguration{
			PID: keys.PartitionID{Table: t.id, Index: int32(i)}, Ballot: 1, MaxReplicaCount: t.replicas, Primary: address(c.nodes, p.leader),
		}
		for n := range c.nodes {
			if n != p.leader && len(pc.Secondaries)+1 < int(t.replicas) {
				pc.Secondaries = append(pc.Secondaries, address(c.nodes, n))
			}
		}
		resp.Partitions = append(resp.Partitions, pc)
	}
	return resp
}

func (c *Cluster) createApp(args *wire.CreateAppRequest) wire.Message {
	o := args.Options
	if t := c.find(args.AppName); t != nil {
		if !o.SuccessIfExist {
			return &wire.CreateAppResponse{Err: wire.ErrAppExist}
		}
		return &wire.CreateAppResponse{Err: wire.ErrOK, AppID: t.id}
	}
	if o.PartitionCount < 1 || o.ReplicaCount < 0 || args.AppName == "" {
		return &wire.CreateAppResponse{Err: wire.ErrInvalidParameters}
	}
	return &wire.CreateAppResponse{Err: wire.ErrOK, AppID: c.create(args.AppName, int(o.PartitionCount), cmp.Or(o.ReplicaCount, 3), o.Envs).id}
}

// keepDataSeconds is a real cluster's default. The fake reports it, and never deletes a dropped table.
const keepDataSeconds = 7 * 24 * 60 * 60

func (c *Cluster) dropApp(args *wire.DropAppRequest) wire.Message {
	t := c.find(args.AppName)
	switch {
	case t != nil:
		t.status = wire.AppStatusDropped
		t.dropped = time.Now().Unix()
		t.expires = t.dropped + cmp.Or(args.Options.ReserveSeconds, keepDataSeconds)
	case !args.Options.SuccessIfNotExist:
		return &wire.DropAppResponse{Err: wire.ErrAppNotExist}
	}
	return &wire.DropAppResponse{Err: wire.ErrOK}
}

func (c *Cluster) recallApp(args *wire.RecallAppRequest) wire.Message {
	t := c.tables[args.AppID]
	if t == nil {
		return &wire.RecallAppResponse{Err: wire.ErrAppNotExist}
	}
	name := args.NewAppName
	name = cmp.Or(name, t.name)
	if t.status == wire.AppStatusAvailable || c.find(name) != nil {
		return &wire.RecallAppResponse{Err: wire.ErrAppExist}
	}
	t.name, t.status = name, wire.AppStatusAvailable
	t.dropped, t.expires = 0, 0
	return &wire.RecallAppResponse{Err: wire.ErrOK, Info: t.info()}
}

func (c *Cluster) renameApp(args *wire.RenameAppRequest) wire.Message {
	t := c.find(args.OldAppName)
	switch {
	case t == nil:
		return &wire.RenameAppResponse{Err: wire.ErrAppNotExist}
	case c.find(args.NewAppName) != nil:
		return &wire.RenameAppResponse{Err: wire.ErrInvalidParameters, HintMessage: "the new name is taken"}
	}
	t.name = args.NewAppName
	return &wire.RenameAppResponse{Err: wire.ErrOK}
}

func (t *table) info() wire.AppInfo {
	return wire.AppInfo{
		Status: t.status, AppType: "pegasus", AppName: t.name, AppID: t.id, PartitionCount: int32(len(t.partitions)),
		Envs: maps.Clone(t.envs), IsStateful: true, MaxReplicaCount: t.replicas, InitPartitionCount: -1, CreateSecond: time.Now().Unix(),
		DropSecond: t.dropped, ExpireSecond: t.expires,
	}
}

func (c *Cluster) listApps(*wire.ListAppsRequest) wire.Message {
	resp := &wire.ListAppsResponse{Err: wire.ErrOK}
	for _, id := range slices.Sorted(maps.Keys(c.tables)) {
		resp.Infos = append(resp.Infos, c.tables[id].info())
	}
	return resp
}

func (c *Cluster) updateEnv(args *wire.UpdateAppEnvRequest) wire.Message {
	t := c.find(args.AppName)
	switch {
	case t == nil:
		return &wire.UpdateAppEnvResponse{Err: wire.ErrAppNotExist}
	case args.Op == wire.EnvSet && len(args.Keys) == len(args.Values) && len(args.Keys) > 0:
		for i, key := range args.Keys {
			t.envs[key] = args.Values[i]
		}
	case args.Op == wire.EnvDel:
		for _, key := range args.Keys {
			delete(t.envs, key)
		}
	case args.Op == wire.EnvClear && args.ClearPrefix != nil:
		clearEnvs(t.envs, *args.ClearPrefix)
	default:
		return &wire.UpdateAppEnvResponse{Err: wire.ErrInvalidParameters, HintMessage: "keys and values do not match"}
	}
	return &wire.UpdateAppEnvResponse{Err: wire.ErrOK}
}

func clearEnvs(envs map[string]string, prefix string) {
	maps.DeleteFunc(envs, func(key, _ string) bool { return prefix == "" || strings.HasPrefix(key, prefix+".") })
}

func (c *Cluster) listNodes(*wire.ListNodesRequest) wire.Message {
	resp := &wire.ListNodesResponse{Err: wire.ErrOK}
	for i, n := range c.nodes {
		status := wire.NodeStatusAlive
		if n.halted.Load() {
			status = wire.NodeStatusUnalive
		}
		resp.Infos = append(resp.Infos, wire.NodeInfo{Status: status, Node: address(c.nodes, i)})
	}
	return resp
}

func (c *Cluster) clusterInfo(*wire.ClusterInfoRequest) wire.Message {
	return &wire.ClusterInfoResponse{
		Err:    wire.ErrOK,
		Keys:   []string{"meta_servers", "primary_meta_server", "cluster_name"},
		Values: []string{strings.Join(c.Metas(), ","), c.metas[c.leader].addr, "clienttest"},
	}
}
