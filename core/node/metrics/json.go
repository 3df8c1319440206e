package metrics

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/serving"
)

// Source is whose metrics the JSON form shows.
type Source struct {
	Cluster  string
	Role     string // meta or replica
	Host     string
	Port     int
	Addr     func() string // if set, returns HOST:PORT for each request, instead of Host and Port
	Clock    func() time.Time
	Entities func() []Entity
}

// query is what a request for the JSON form asks for. Empty lists ask for everything.
type query struct {
	fields, types, ids, attributes, metrics []string
	detail                                  bool
}

var queryKeys = []string{"with_metric_fields", "types", "ids", "attributes", "metrics", "detail"}

// parseQuery fails on what is not one of the parameters, or not well-formed.
func parseQuery(values url.Values) (q query, _ error) {
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if len(values[key]) != 1 {
			return q, fmt.Errorf("parameter %s is given %d times", key, len(values[key]))
		}
		if err := q.set(key, values[key][0]); err != nil {
			return q, err
		}
	}
	if len(q.attributes)%2 != 0 {
		return q, fmt.Errorf("parameter attributes has %d elements, want pairs of a name and a value", len(q.attributes))
	}
	return q, nil
}

func (q *query) set(key, value string) error {
	list := map[string]*[]string{
		"with_metric_fields": &q.fields, "types": &q.types, "ids": &q.ids, "attributes": &q.attributes, "metrics": &q.metrics,
	}[key]
	switch {
	case list != nil:
		*list = strings.Split(value, ",")
		if value == "" {
			*list = nil
		}
	case key == "detail" && (value == "true" || value == "false"):
		q.detail = value == "true"
	case key == "detail":
		return fmt.Errorf("parameter detail is %q, want true or false", value)
	default:
		return fmt.Errorf("unknown parameter %s", key)
	}
	return nil
}

func among(list []string, s string) bool { return len(list) == 0 || slices.Contains(list, s) }

func (q *query) wants(e *Entity) bool {
	return among(q.types, e.Type) && among(q.ids, e.ID) && q.wantsAttributes(e)
}

// wantsAttributes looks for any of the pairs.
func (q *query) wantsAttributes(e *Entity) bool {
	for i := 0; i < len(q.attributes); i += 2 {
		if v, ok := e.Attributes[q.attributes[i]]; ok && v == q.attributes[i+1] {
			return true
		}
	}
	return len(q.attributes) == 0
}

// show is a metric with the fields that are asked for: all with detail, else those named, else name and value.
func (q *query) show(m *Metric) map[string]any {
	out := map[string]any{"name": m.Name}
	if p := m.Percentiles; p != nil {
		out["p50"] = p.P50
		out["p90"] = p.P90
		out["p95"] = p.P95
		out["p99"] = p.P99
		out["p999"] = p.P999
	} else {
		out["value"] = m.Value
	}
	if q.detail {
		out["type"] = m.Type
		out["unit"] = m.Unit
		out["desc"] = m.Desc
		return out
	}
	if slices.Contains(q.fields, "type") {
		out["type"] = m.Type
	}
	if slices.Contains(q.fields, "unit") {
		out["unit"] = m.Unit
	}
	if slices.Contains(q.fields, "desc") {
		out["desc"] = m.Desc
	}
	maps.DeleteFunc(out, func(field string, _ any) bool { return !among(q.fields, field) })
	return out
}

type shownEntity struct {
	Type       string            `json:"type"`
	ID         string            `json:"id"`
	Attributes map[string]string `json:"attributes"`
	Metrics    []map[string]any  `json:"metrics"`
}

// choose leaves out entities without a matching metric.
func (q *query) choose(all []Entity) []shownEntity {
	out := []shownEntity{}
	for i := range all {
		e := &all[i]
		if !q.wants(e) {
			continue
		}
		shown := shownEntity{Type: e.Type, ID: e.ID, Attributes: e.Attributes}
		if shown.Attributes == nil {
			shown.Attributes = map[string]string{}
		}
		for j := range e.Metrics {
			if among(q.metrics, e.Metrics[j].Name) {
				shown.Metrics = append(shown.Metrics, q.show(&e.Metrics[j]))
			}
		}
		if len(shown.Metrics) > 0 {
			out = append(out, shown)
		}
	}
	return out
}

// Handler answers /metrics: with text for Prometheus, or with the JSON form when one of its parameters is there.
func Handler(text http.Handler, source Source) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		values := r.URL.Query()
		if !slices.ContainsFunc(queryKeys, values.Has) {
			text.ServeHTTP(w, r)
			return
		}
		if r.Method != http.MethodGet {
			serving.JSON(w, http.StatusMethodNotAllowed, map[string]string{"error_message": "only GET is supported"})
			return
		}
		q, err := parseQuery(values)
		if err != nil {
			serving.JSON(w, http.StatusBadRequest, map[string]string{"error_message": err.Error()})
			return
		}
		host, port := source.hostPort()
		serving.JSON(w, http.StatusOK, map[string]any{
			"cluster": source.Cluster, "role": source.Role, "host": host, "port": port,
			"timestamp_ns": source.Clock().UnixNano(), "entities": q.choose(source.Entities()),
		})
	})
}

func (s Source) hostPort() (string, int) {
	if s.Addr == nil {
		return s.Host, s.Port
	}
	addr := s.Addr()
	host, port, err := net.SplitHostPort(addr)
	number, portErr := strconv.Atoi(port)
	if err != nil || portErr != nil {
		return addr, 0
	}
	return host, number
}
