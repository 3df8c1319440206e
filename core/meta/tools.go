package meta

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
)

// object is a JSON object that keeps its field order, for the tools of Apache Pegasus.
type object []field

type field struct {
	name  string
	value any
}

// MarshalJSON implements json.Marshaler.
func (o object) MarshalJSON() ([]byte, error) {
	var b bytes.Buffer
	b.WriteByte('{')
	for i, f := range o {
		name, err := json.Marshal(f.name)
		if err != nil {
			return nil, err
		}
		value, err := json.Marshal(f.value)
		if err != nil {
			return nil, err
		}
		if i > 0 {
			b.WriteByte(',')
		}
		b.Write(name)
		b.WriteByte(':')
		b.Write(value)
	}
	b.WriteByte('}')
	return b.Bytes(), nil
}

// row builds a row of tabular output: an object under key, whose first field is title: key.
func row(title, key string, cells ...string) field {
	o := object{{title, key}}
	for i := 0; i+1 < len(cells); i += 2 {
		o = append(o, field{cells[i], cells[i+1]})
	}
	return field{key, o}
}

// toolRoutes adds the HTTP pages that the tools of Apache Pegasus read. All their values are
// strings.
func (s *Service) toolRoutes(mux *http.ServeMux) {
	mux.HandleFunc("/meta/cluster", s.tool(nil, func(l *leading, _ *http.Request) (object, outcome) {
		var o object
		for _, p := range l.describe() {
			o = append(o, field{p.key, p.value})
		}
		return o, done
	}))
	mux.HandleFunc("/meta/nodes", s.tool([]string{"detail"}, func(l *leading, r *http.Request) (object, outcome) {
		return l.toolNodes(r.Form.Has("detail")), done
	}))
	mux.HandleFunc("/meta/apps", s.tool([]string{"detail"}, func(l *leading, r *http.Request) (object, outcome) {
		return l.toolApps(r.Form.Has("detail")), done
	}))
	mux.HandleFunc("/meta/app", s.tool([]string{"name", "detail"}, func(l *leading, r *http.Request) (object, outcome) {
		t, out := l.state.toolTable(r)
		if !out.ok() {
			return nil, out
		}
		return l.toolApp(t, r.Form.Has("detail")), done
	}))
	mux.HandleFunc("/meta/app_envs", s.tool([]string{"name"}, func(l *leading, r *http.Request) (object, outcome) {
		t, out := l.state.toolTable(r)
		if !out.ok() {
			return nil, out
		}
		o := object{}
		for _, k := range sortedKeys(t.Envs) {
			o = append(o, field{k, t.Envs[k]})
		}
		return o, done
	}))
	mux.HandleFunc("/envs/list", s.toolEnvs)
	mux.HandleFunc("POST /meta/app/start_compaction", s.toolCompact)
	// Stubs for features that these pages do not expose.
	mux.HandleFunc("/meta/backup_policy", s.tool([]string{"name"}, func(*leading, *http.Request) (object, outcome) { return object{}, done }))
	mux.HandleFunc("/meta/app/duplication", s.tool([]string{"name"}, func(l *leading, r *http.Request) (object, outcome) {
		_, out := l.state.toolTable(r)
		return object{}, out
	}))
	mux.HandleFunc("/meta/app/query_bulk_load", s.tool([]string{"name"}, func(l *leading, r *http.Request) (object, outcome) {
		_, out := l.state.toolTable(r)
		return object{{"error", string(wire.ErrInvalidState)}, {"app_status", "BLS_INVALID"}}, out
	}))
	for path, instead := range map[string]string{
		"/meta/app/start_bulk_load": "use pegasus bulkload start, or bulk-load start of admin-cli",
		"/meta/app/usage_scenario":  "set rocksdb.usage_scenario in the table's settings",
	} {
		mux.HandleFunc("POST "+path, func(w http.ResponseWriter, _ *http.Request) {
			writeJSON(w, http.StatusOK, object{{"error", string(wire.ErrOperationDisabled)}, {"hint_msg", instead}})
		})
	}
}

// tool returns the handler of a page. Query parameters not in known are errors.
func (s *Service) tool(known []string, page func(*leading, *http.Request) (object, outcome)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := r.ParseForm(); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		for key := range r.Form {
			if !slices.Contains(known, key) {
				http.Error(w, fmt.Sprintf("unknown parameter %q", key), http.StatusBadRequest)
				return
			}
		}
		var o object
		out := s.view(func(l *leading) (out outcome) {
			o, out = page(l, r)
			return out
		})
		switch {
		case out.ok():
			writeJSON(w, http.StatusOK, o)
		case out.code == wire.ErrForwardToOthers && s.redirect(w, r):
		default:
			status := httpStatus[out.code]
			http.Error(w, out.hint, max(status, http.StatusBadRequest))
		}
	}
}

func (s *state) toolTable(r *http.Request) (*metaapi.Table, outcome) {
	name := r.Form.Get("name")
	if name == "" {
		return nil, failed(wire.ErrInvalidParameters, "name is required")
	}
	return s.tableNamed(name)
}

func (l *leading) toolNodes(detail bool) object {
	byNode := l.parts.countsOf(nil)
	details, alive := object{}, 0
	nodes := l.nodes.sortedNodes()
	for _, n := range nodes {
		status := "UNALIVE"
		if l.nodes.alive(n.ID) {
			status = "ALIVE"
			alive++
		}
		cells := []string{"status", status}
		if c := byNode[n.ID]; detail {
			cells = append(cells, "replica_count", strconv.Itoa(c.total()), "primary_count", strconv.Itoa(c.leaders),
				"secondary_count", strconv.Itoa(c.followers))
		}
		details = append(details, row("address", n.ClientAddr, cells...))
	}
	return object{{"details", details}, {"summary", object{
		{"total_node_count", strconv.Itoa(len(nodes))}, {"alive_node_count", strconv.Itoa(alive)},
		{"unalive_node_count", strconv.Itoa(len(nodes) - alive)},
	}}}
}

// toolTime formats a time as those tools do, and 0 as "-".
func toolTime(unix int64) string {
	if unix == 0 {
		return "-"
	}
	return time.Unix(unix, 0).UTC().Format("2006-01-02_15:04:05")
}

func (s *state) availableTables() []*metaapi.Table {
	var list []*metaapi.Table
	for _, id := range s.tableIDs() {
		if t := s.tables[id]; t.Status == metaapi.TableAvailable {
			list = append(list, t)
		}
	}
	return list
}

func (l *leading) toolApps(detail bool) object {
	tables := l.state.availableTables()
	general, healthy := object{}, object{}
	var all tally
	for _, t := range tables {
		id := strconv.Itoa(int(t.ID))
		general = append(general, row("app_id", id, "status", "AVAILABLE", "app_name", t.Name, "app_type", t.AppType,
			"partition_count", strconv.Itoa(int(t.PartitionCount)), "replica_count", strconv.Itoa(int(t.ReplicaCount)), "is_stateful", "true",
			"create_time", toolTime(t.CreateUnix), "drop_time", toolTime(t.DropUnix), "drop_expire", toolTime(t.DropExpireUnix),
			"envs_count", strconv.Itoa(len(t.Envs))))
		n := l.parts.tally(t)
		all.add(n)
		healthy = append(healthy, row("app_id", id, "app_name", t.Name, "partition_count", strconv.Itoa(int(t.PartitionCount)),
			"fully_healthy", strconv.Itoa(n.healthy), "unhealthy", strconv.Itoa(n.unhealthy),
			"write_unhealthy", strconv.Itoa(n.unwritable), "read_unhealthy", strconv.Itoa(n.unreadable)))
	}
	o := object{{"general_info", general}}
	summary := object{{"total_app_count", strconv.Itoa(len(tables))}}
	if detail {
		o = append(o, field{"healthy_info", healthy})
		summary = append(summary, field{"fully_healthy_app_count", strconv.Itoa(all.healthyTables)},
			field{"unhealthy_app_count", strconv.Itoa(len(tables) - all.healthyTables)})
	}
	return append(o, field{"summary", summary})
}

// tally counts partitions by health. One that is not writable is unhealthy as well.
type tally struct{ healthy, unhealthy, unwritable, unreadable, healthyTables int }

func (a *tally) add(b tally) {
	a.healthy += b.healthy
	a.unhealthy += b.unhealthy
	a.unwritable += b.unwritable
	a.unreadable += b.unreadable
	if b.unhealthy == 0 {
		a.healthyTables++
	}
}

func (pt *partitionTracker) tally(t *metaapi.Table) tally {
	var n tally
	for _, p := range pt.state.partitionsOf(t) {
		h := pt.healthOf(t, p)
		if h.healthy {
			n.healthy++
		} else {
			n.unhealthy++
		}
		if !h.writable {
			n.unwritable++
			n.unreadable++
		}
	}
	return n
}

func (l *leading) toolApp(t *metaapi.Table, detail bool) object {
	o := object{{"general", object{
		{"app_name", t.Name}, {"app_id", strconv.Itoa(int(t.ID))}, {"partition_count", strconv.Itoa(int(t.PartitionCount))},
		{"max_replica_count", strconv.Itoa(int(t.ReplicaCount))},
	}}}
	if !detail {
		return o
	}
	n := l.parts.tally(t)
	return append(o, field{"replicas", l.toolReplicas(t)}, field{"nodes", l.toolHolders(t)}, field{"healthy", object{
		{"fully_healthy_partition_count", strconv.Itoa(n.healthy)}, {"unhealthy_partition_count", strconv.Itoa(n.unhealthy)},
		{"write_unhealthy_partition_count", strconv.Itoa(n.unwritable)}, {"read_unhealthy_partition_count", strconv.Itoa(n.unreadable)},
	}})
}

func (l *leading) toolReplicas(t *metaapi.Table) object {
	list := object{}
	for _, p := range l.state.partitionsOf(t) {
		r := l.parts.routeOf(p)
		primary, count := "-", len(r.secondaries)
		if r.serving {
			primary = l.state.address(r.primary).String()
			count++
		}
		list = append(list, row("pidx", strconv.Itoa(int(p.ID.Index)), "ballot", strconv.FormatInt(r.ballot, 10),
			"replica_count", fmt.Sprintf("%d/%d", count, t.ReplicaCount), "primary", primary, "secondaries", "["+l.state.addresses(r.secondaries)+"]"))
	}
	return list
}

func (s *state) addresses(ids []keys.NodeID) string {
	var list []string
	for _, id := range ids {
		list = append(list, s.address(id).String())
	}
	return strings.Join(list, ",")
}

func (l *leading) toolHolders(t *metaapi.Table) object {
	list := object{}
	byNode := l.parts.countsOf(t)
	var sum counts
	line := func(name string, c counts) field {
		return row("node", name, "primary", strconv.Itoa(c.leaders), "secondary", strconv.Itoa(c.followers),
			"total", strconv.Itoa(c.leaders+c.followers))
	}
	for _, id := range l.state.nodeIDs() {
		if c := byNode[id]; c.total() > 0 {
			list = append(list, line(l.state.address(id).String(), c))
			sum.leaders += c.leaders
			sum.followers += c.followers
		}
	}
	return append(list, line("total", sum))
}

// toolEnvs lists the allowed table settings. Any member can serve it.
func (s *Service) toolEnvs(w http.ResponseWriter, _ *http.Request) {
	list := object{}
	for _, e := range Envs(s.opts.Envs) {
		if e.Effect != Refused {
			list = append(list, field{e.Name, object{{"type", e.Type}, {"limitation", e.Limitation}, {"sample", e.Sample}}})
		}
	}
	writeJSON(w, http.StatusOK, list)
}
