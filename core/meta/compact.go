package meta

import (
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"strconv"
	"strings"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
)

// compactionRequest is the body of POST /meta/app/start_compaction.
type compactionRequest struct {
	Table       string `json:"app_name"`
	Type        string `json:"type"` // once or periodic
	TargetLevel *int32 `json:"target_level"`
	Bottommost  string `json:"bottommost_level_compaction"`
	Parallel    *int32 `json:"max_concurrent_running_count"`
	Trigger     string `json:"trigger_time"`
}

// envs returns the table settings that correspond to the request.
func (q *compactionRequest) envs() map[string]string {
	prefix := "manual_compact." + q.Type + "."
	set := map[string]string{prefix + "trigger_time": q.Trigger}
	if q.TargetLevel != nil {
		set[prefix+"target_level"] = strconv.Itoa(int(*q.TargetLevel))
	}
	if q.Bottommost != "" {
		set[prefix+"bottommost_level_compaction"] = q.Bottommost
	}
	if q.Parallel != nil {
		set["manual_compact.max_concurrent_running_count"] = strconv.Itoa(int(*q.Parallel))
	}
	return set
}

// toolCompact sets a table's manual_compact settings, which start a job at their trigger time.
func (s *Service) toolCompact(w http.ResponseWriter, r *http.Request) {
	var q compactionRequest
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, routes.MaxBodyBytes)).Decode(&q); err != nil {
		s.respond(w, r, nil, badRequest(err))
		return
	}
	body, out := transact(s, r, func(tx *tx) (object, outcome) {
		if q.Type != "once" && q.Type != "periodic" {
			return nil, failed(wire.ErrInvalidParameters, "type %q: want once or periodic", q.Type)
		}
		if out := tx.l.canCompact(); !out.ok() {
			return nil, out
		}
		return object{{"error", string(wire.ErrOK)}, {"hint_msg", ""}}, tx.editEnvs(q.Table, q.envs(), nil)
	})
	s.respond(w, r, body, out)
}

func (l *leading) canCompact() outcome {
	if err := l.requireVersion(metaapi.Version2, "a manual compaction"); err != nil {
		return failed(wire.ErrOperationDisabled, "%v", err)
	}
	return done
}

// CanCompact returns why no manual compaction can start in this cluster, or nil.
func (s *Service) CanCompact() error {
	if out := s.view((*leading).canCompact); !out.ok() {
		return errors.New(out.hint)
	}
	return nil
}

// restorableEnvs drops daily compaction times that an older release stored unchecked, and an objective
// that needs a higher cluster version: they must not make backups unusable.
func (l *leading) restorableEnvs(envs map[string]string) map[string]string {
	for _, name := range []string{"manual_compact.periodic.trigger_time", "recovery_point_objective"} {
		if value, set := envs[name]; set && l.checkEnv(name, value) != nil {
			envs = maps.Clone(envs)
			delete(envs, name)
		}
	}
	return envs
}

// TablesWithEnv returns the available tables that have an env whose name starts with prefix, and none
// on a member that does not lead. The caller must not change their maps.
func (s *Service) TablesWithEnv(prefix string) (tables []metaapi.Table) {
	s.view(func(l *leading) outcome {
		for _, t := range l.state.availableTables() {
			for name := range t.Envs {
				if strings.HasPrefix(name, prefix) {
					tables = append(tables, *t)
					break
				}
			}
		}
		return done
	})
	return tables
}
