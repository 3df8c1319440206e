package tooljobs

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/node/env"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/services/jobs/compactjob"
)

// startCompaction sets the table's manual_compact.once envs, which start the job.
func startCompaction(ctx context.Context, h *Handler, q *wire.StartManualCompactRequest) wire.Message {
	code, hint := h.codeOf(h.startCompaction(ctx, q))
	return &wire.StartManualCompactResponse{Err: code, HintMsg: hint}
}

func (h *Handler) startCompaction(ctx context.Context, q *wire.StartManualCompactRequest) error {
	t, err := h.table(ctx, wire.ErrAppNotExist, named(q.AppName))
	if err != nil {
		return err
	}
	if env.ParseCompaction(t.Envs).Disabled {
		return refuse(wire.ErrOperationDisabled, "%s is set on table %s", env.CompactDisabled, q.AppName)
	}
	if err := h.opts.Meta.CanCompact(); err != nil {
		return refuse(wire.ErrOperationDisabled, "%v", err)
	}
	update := &wire.UpdateAppEnvRequest{AppName: q.AppName, Op: wire.EnvSet}
	set := func(key, value string) {
		update.Keys, update.Values = append(update.Keys, key), append(update.Values, value)
	}
	trigger := time.Now().Unix()
	level := int32(-1)
	bottommost := "skip"
	if q.TriggerTime != nil {
		trigger = *q.TriggerTime
	}
	if q.TargetLevel != nil && *q.TargetLevel != 0 { // the env has no level 0
		level = *q.TargetLevel
	}
	if q.Bottommost != nil && *q.Bottommost {
		bottommost = "force"
	}
	set(env.CompactOnce, strconv.FormatInt(trigger, 10))
	set("manual_compact.once.target_level", strconv.Itoa(int(level)))
	set("manual_compact.once.bottommost_level_compaction", bottommost)
	if q.MaxRunningCount != nil && *q.MaxRunningCount != 0 {
		set(env.CompactParallel, strconv.Itoa(int(*q.MaxRunningCount)))
	}
	m, err := h.ask(ctx, wire.RPCUpdateAppEnv, update)
	if err != nil {
		return err
	}
	switch answer, ok := m.(*wire.UpdateAppEnvResponse); {
	case !ok:
		return refuse(wire.ErrServiceNotActive, "the control plane did not store the request")
	case answer.Err != wire.ErrOK:
		return refuse(answer.Err, "%s", answer.HintMessage)
	}
	return nil
}

func queryCompaction(ctx context.Context, h *Handler, q *wire.QueryManualCompactStatusRequest) wire.Message {
	percent, hint, err := h.queryCompaction(ctx, q.AppName)
	if err != nil {
		code, hint := h.codeOf(err)
		return &wire.QueryManualCompactStatusResponse{Err: code, HintMsg: hint}
	}
	return &wire.QueryManualCompactStatusResponse{Err: wire.ErrOK, HintMsg: hint, Progress: &percent}
}

// queryCompaction reports on the table's newest compaction.
func (h *Handler) queryCompaction(ctx context.Context, table string) (percent int32, hint string, err error) {
	t, err := h.table(ctx, wire.ErrAppNotExist, named(table))
	if err != nil {
		return 0, "", err
	}
	jobs := h.opts.Meta.Jobs().List()
	if id := compactjob.Triggered(time.Now(), t.AppID, table, t.Envs, jobs); id != "" {
		return 0, fmt.Sprintf("job %s is about to start", id), nil
	}
	for _, j := range jobs {
		switch {
		case !compactjob.Of(j, t.AppID, table):
		case j.Ended() && j.Phase != job.Done:
			return 0, "", refuse(wire.ErrInvalidState, "job %s: %s", j.ID, j.Why)
		default:
			return compactjob.Percent(j), fmt.Sprintf("job %s: %s", j.ID, j.Why), nil
		}
	}
	return 0, "", refuse(wire.ErrInvalidState, "table %s has no recent manual compaction", table)
}
