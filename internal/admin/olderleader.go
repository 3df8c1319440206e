package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// laterOptions are the keys of job specs that an older leader ignores, so that it would report success
// for another job than the one requested.
var laterOptions = []struct {
	kind, key, flag string
	unless          string                 // a key that makes this one redundant
	since           metaapi.ClusterVersion // the newest version of the first release that knows it
}{
	{kind: "bulkload", key: "source", flag: "--source", since: metaapi.Version2},
	{kind: "backup", key: "archive", flag: "--archive", since: metaapi.Version3},
	{kind: "backup", key: "lock_seconds", flag: "--lock", since: metaapi.Version3},
	{kind: "restore", key: "cut", flag: "the consistent cut of --at", since: metaapi.Version3},
	{kind: "restore", key: "envs_of", flag: "the envs of --per-table", since: metaapi.Version4},
	{kind: "restore", key: "histories", flag: "--history", since: metaapi.Version3},
	{kind: "restore", key: "source_id", flag: "--source-id", unless: "backup", since: metaapi.Version3},
}

// encodeSpec refuses a spec of which the control plane's leader would ignore a part.
func (h *HTTP) encodeSpec(ctx context.Context, kind string, spec any) (json.RawMessage, error) {
	raw, err := json.Marshal(spec)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	var keys map[string]json.RawMessage
	_ = json.Unmarshal(raw, &keys) // the leader refuses a spec that is no object
	for _, o := range laterOptions {
		if o.kind != kind || keys[o.key] == nil || keys[o.unless] != nil {
			continue
		}
		if known, err := h.leaderSupports(ctx, o.since); err != nil {
			return nil, err
		} else if !known {
			return nil, &RefusedError{Code: invalidVersion, Status: http.StatusConflict, Message: fmt.Sprintf(
				"a control plane of an older release would ignore %s: upgrade the cluster to version %d; see pegasus cluster upgrade status",
				o.flag, o.since)}
		}
	}
	return raw, nil
}

// leaderSupports reports whether the control plane's leader is known to support a cluster version.
func (h *HTTP) leaderSupports(ctx context.Context, v metaapi.ClusterVersion) (bool, error) {
	if info, err := h.Info(ctx); err != nil || info.ClusterVersion >= v { // every role may ask this
		return err == nil, err
	}
	u, err := h.Upgrade(ctx)
	if Refused(err, http.StatusForbidden) {
		return false, nil
	}
	return u.Newest >= v, err
}

// LeaderPredates reports whether the control plane's leader is known to lack a cluster version. It is for
// warnings, so a failure stops no command.
func LeaderPredates(ctx context.Context, c Upgrades, v metaapi.ClusterVersion) bool {
	u, err := c.Upgrade(ctx)
	return err == nil && u.Newest < v
}

// doubtUnplanned withdraws the status protected where it rests on backups without a restore plan.
// Release 0.2.0 makes none, and so misses a lost key and a log of another history.
func (p *Protection) doubtUnplanned() {
	for i := range p.Tables {
		if t := &p.Tables[i]; t.Status == Protected && t.Duplicate == nil && t.Restorable != nil && len(t.Recoverable) == 0 {
			t.Status = ProtectionUnknown
			t.Problems = append(t.Problems, Problem{
				What: "the control plane's leader runs an older release, which cannot tell whether the nodes can restore the backups",
				Fix:  "pegasus cluster upgrade status",
			})
		}
	}
}
