package meta

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"strings"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/placement"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func (s *state) tableNamed(name string) (*metaapi.Table, outcome) {
	if t := s.tableByName(name); t != nil {
		return t, done
	}
	return nil, failed(wire.ErrAppNotExist, "there is no table %q", name)
}

var appStatuses = map[metaapi.TableStatus]wire.AppStatus{
	metaapi.TableCreating:  wire.AppStatusCreating,
	metaapi.TableAvailable: wire.AppStatusAvailable,
	metaapi.TableDropped:   wire.AppStatusDropped,
}

func appInfo(t *metaapi.Table) wire.AppInfo {
	return wire.AppInfo{
		Status: appStatuses[t.Status], AppType: t.AppType, AppName: t.Name, AppID: t.ID, PartitionCount: t.PartitionCount, Envs: t.Envs,
		IsStateful: true, MaxReplicaCount: t.ReplicaCount, ExpireSecond: t.DropExpireUnix, CreateSecond: t.CreateUnix, DropSecond: t.DropUnix,
		InitPartitionCount: cmp.Or(t.OriginalPartitionCount, -1), AtomicIdempotent: t.AtomicIdempotent,
	}
}

func (s *state) listApps(q *wire.ListAppsRequest) (wire.Message, outcome) {
	match := func(string) bool { return true }
	if q.AppNamePattern != nil && q.MatchType != nil {
		if match = matcher(*q.AppNamePattern, *q.MatchType); match == nil {
			return nil, failed(wire.ErrNotImplemented, "match type %d is not supported", *q.MatchType)
		}
	}
	resp := &wire.ListAppsResponse{Err: wire.ErrOK}
	for _, id := range s.tableIDs() {
		info := appInfo(s.tables[id])
		if (q.Status == wire.AppStatusInvalid || q.Status == info.Status) && match(info.AppName) {
			resp.Infos = append(resp.Infos, info)
		}
	}
	return resp, done
}

// matcher returns nil for an unsupported match type.
func matcher(pattern string, how wire.MatchType) func(string) bool {
	switch how {
	case wire.MatchAll:
		return func(string) bool { return true }
	case wire.MatchExact:
		return func(s string) bool { return s == pattern }
	case wire.MatchAnywhere:
		return func(s string) bool { return strings.Contains(s, pattern) }
	case wire.MatchPrefix:
		return func(s string) bool { return strings.HasPrefix(s, pattern) }
	case wire.MatchPostfix:
		return func(s string) bool { return strings.HasSuffix(s, pattern) }
	}
	return nil
}

func rank(first bool) int {
	if first {
		return 0
	}
	return 1
}

func (lv *liveness) listNodes(q *wire.ListNodesRequest) *wire.ListNodesResponse {
	resp := &wire.ListNodesResponse{Err: wire.ErrOK}
	for _, n := range lv.sortedNodes() {
		status := wire.NodeStatusUnalive
		if lv.alive(n.ID) {
			status = wire.NodeStatusAlive
		}
		if q.Status == wire.NodeStatusInvalid || q.Status == status {
			resp.Infos = append(resp.Infos, wire.NodeInfo{Status: status, Node: lv.state.address(n.ID)})
		}
	}
	return resp
}

// pair is one line of the cluster's description, in the order that tools expect.
type pair struct{ key, value string }

func (l *leading) describe() []pair {
	var members []string
	for _, m := range l.opts.memberAddrs() {
		members = append(members, m.ClientAddr)
	}
	leaders, replicas := l.parts.spread()
	return []pair{
		{"meta_servers", strings.Join(members, ",")},
		{"primary_meta_server", l.opts.selfAddr()},
		{"zookeeper_hosts", "none (raft)"},
		{"zookeeper_root", "none (raft)"},
		{"meta_function_level", l.state.settings.Level.String()},
		{"balance_operation_count", balanceJSON(l.balancer.balanceCount())},
		{"primary_replica_count_stddev", fmt.Sprintf("%.2f", stddev(leaders))},
		{"total_replica_count_stddev", fmt.Sprintf("%.2f", stddev(replicas))},
	}
}

func (o *Options) selfAddr() string {
	for _, m := range o.Members {
		if m.Node == o.Self {
			return m.ClientAddr
		}
	}
	return ""
}

func (l *leading) clusterInfo() *wire.ClusterInfoResponse {
	resp := &wire.ClusterInfoResponse{Err: wire.ErrOK}
	for _, p := range append(l.describe(), pair{"cluster_name", l.state.cluster.Name}) {
		resp.Keys, resp.Values = append(resp.Keys, p.key), append(resp.Values, p.value)
	}
	return resp
}

func (b *balancer) balanceCount() admin.BalanceCount {
	moves, transfers := placement.Outstanding(b.topology(), b.rules())
	return admin.BalanceCount{MovePri: transfers, CopySec: moves, Total: moves + transfers}
}

func balanceJSON(c admin.BalanceCount) string {
	text, _ := json.MarshalIndent(c, "", "  ")
	return string(text)
}

// counts are a node's replica counts by role.
type counts struct{ leaders, followers, learners int }

func (c counts) total() int { return c.leaders + c.followers + c.learners }

// countsOf counts each node's replicas of a table, or of all live tables if t is nil.
func (pt *partitionTracker) countsOf(t *metaapi.Table) map[keys.NodeID]counts {
	byNode := map[keys.NodeID]counts{}
	for _, p := range pt.state.sortedPartitions() {
		if t != nil && p.ID.Table != t.ID || pt.state.tables[p.ID.Table].Status == metaapi.TableDropped && t == nil {
			continue
		}
		leader := pt.ledBy(p)
		for i := range p.Members {
			m := &p.Members[i]
			c := byNode[m.Node]
			switch {
			case m.Learner:
				c.learners++
			case m.Node == leader:
				c.leaders++
			default:
				c.followers++
			}
			byNode[m.Node] = c
		}
	}
	return byNode
}

// spread lists the leaders and replicas of each live node.
func (pt *partitionTracker) spread() (leaders, replicas []int) {
	byNode := pt.countsOf(nil)
	for id := range pt.state.nodes {
		if pt.nodes.alive(id) {
			leaders, replicas = append(leaders, byNode[id].leaders), append(replicas, byNode[id].total())
		}
	}
	return leaders, replicas
}

func stddev(values []int) float64 {
	if len(values) == 0 {
		return 0
	}
	var sum, squares float64
	for _, v := range values {
		sum += float64(v)
	}
	mean := sum / float64(len(values))
	for _, v := range values {
		squares += (float64(v) - mean) * (float64(v) - mean)
	}
	return math.Sqrt(squares / float64(len(values)))
}

// setLevel sets the meta level and returns the old one. wire.MetaLevelInvalid only reads it.
func (tx *tx) setLevel(level Level) (old Level, _ outcome) {
	set := tx.state().settings
	old = set.Level
	switch {
	case level == Level(wire.MetaLevelInvalid) || level == old:
		return old, done
	case !level.known():
		return old, failed(wire.ErrInvalidParameters, "level %d: want 100 (stopped), 200 (blind), 300 (freezed), 400 (steady) or 500 (lively)", level)
	}
	set.Level = level
	tx.putSettings(set)
	tx.l.log.Info("change the meta level", "from", old, "to", level)
	return old, done
}

// setKnob validates and stages the value of a knob.
func (tx *tx) setKnob(k *Knob, value string) error {
	if err := k.check(value); err != nil {
		return fmt.Errorf("%s %q: %w", k.Name, value, err)
	}
	set := tx.state().settings
	all := map[string]string{k.Name: value}
	for name, v := range set.Knobs {
		if name != k.Name {
			all[name] = v
		}
	}
	set.Knobs = all
	tx.putSettings(set)
	tx.l.log.Info("set a knob", "name", k.Name, "value", value)
	return nil
}
