package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
)

// Schedules begin jobs again and again.
type Schedules interface {
	Schedules(ctx context.Context) ([]Schedule, error)
	// PutSchedule makes a schedule, or changes it.
	PutSchedule(ctx context.Context, name, kind, cron string, spec any) error
	// PutPausedSchedule is PutSchedule for one whose folder need not work yet.
	PutPausedSchedule(ctx context.Context, name, kind, cron string, spec any, reason string) error
	// PauseSchedule stops it from beginning jobs; "" has it go on.
	PauseSchedule(ctx context.Context, name, reason string) error
	RemoveSchedule(ctx context.Context, name string) error
}

// Schedule is one of them. Times are in seconds since 1970, 0 = never.
type Schedule struct {
	Name     string          `json:"name"`
	Kind     string          `json:"kind"`
	Cron     string          `json:"cron"` // in UTC
	Spec     json.RawMessage `json:"spec"`
	Paused   string          `json:"paused,omitempty"` // why, "" = it is not
	NextUnix int64           `json:"next_unix"`
	DoneUnix int64           `json:"done_unix"` // no run is due up to here
	LastJob  string          `json:"last_job,omitempty"`
	GoodJob  string          `json:"good_job,omitempty"` // the newest that has ended well
	GoodUnix int64           `json:"good_unix,omitempty"`
}

// Schedules implements Schedules.
func (h *HTTP) Schedules(ctx context.Context) ([]Schedule, error) {
	var answer ScheduleList[Schedule]
	err := h.call(ctx, http.MethodGet, root+"/schedules", nil, &answer)
	return answer.Schedules, err
}

func schedulePath(name string) string { return root + "/schedules/" + segment(name) }

// PutSchedule implements Schedules.
func (h *HTTP) PutSchedule(ctx context.Context, name, kind, cron string, spec any) error {
	return h.putSchedule(ctx, name, kind, cron, spec, "")
}

// PutPausedSchedule implements Schedules.
func (h *HTTP) PutPausedSchedule(ctx context.Context, name, kind, cron string, spec any, reason string) error {
	if err := h.putSchedule(ctx, name, kind, cron, spec, reason); err != nil {
		return err
	}
	return h.PauseSchedule(ctx, name, reason) // an older leader ignores the parameter
}

func (h *HTTP) putSchedule(ctx context.Context, name, kind, cron string, spec any, paused string) error {
	raw, err := h.encodeSpec(ctx, kind, spec)
	if err != nil {
		return err
	}
	return h.call(ctx, http.MethodPut, schedulePath(name)+"?paused="+url.QueryEscape(paused), NewSchedule{Kind: kind, Cron: cron, Spec: raw}, nil)
}

// PauseSchedule implements Schedules.
func (h *HTTP) PauseSchedule(ctx context.Context, name, reason string) error {
	return h.call(ctx, http.MethodPut, schedulePath(name)+"/paused", Reason{reason}, nil)
}

// RemoveSchedule implements Schedules.
func (h *HTTP) RemoveSchedule(ctx context.Context, name string) error {
	return h.call(ctx, http.MethodDelete, schedulePath(name), nil, nil)
}
