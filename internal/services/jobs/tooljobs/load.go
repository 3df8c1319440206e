package tooljobs

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
)

// startLoad loads the set that is in the folder where those tools keep the files of a table: ROOT/CLUSTER/TABLE.
func startLoad(ctx context.Context, h *Handler, q *wire.StartBulkLoadRequest) wire.Message {
	code, hint := h.codeOf(h.startLoad(ctx, q))
	return &wire.StartBulkLoadResponse{Err: code, HintMsg: hint}
}

func (h *Handler) startLoad(ctx context.Context, q *wire.StartBulkLoadRequest) error {
	if q.IngestBehind {
		return refuse(wire.ErrInvalidParameters, "loaded rows overwrite older ones: ingest_behind is not supported")
	}
	if _, err := h.table(ctx, wire.ErrAppNotExist, named(q.AppName)); err != nil {
		return err
	}
	if j := h.loadOf(q.AppName); j != nil && !j.Ended() {
		return refuse(wire.ErrBusy, "job %s is loading table %s", j.ID, q.AppName)
	}
	from, err := h.folder(q.FileProviderType, q.RemoteRootPath, q.ClusterName, q.AppName)
	if err != nil {
		return err
	}
	_, err = h.start(ctx, intake.Kind, intake.Spec{From: from, Table: q.AppName})
	return err
}

// loadOf is the newest load of a table that is remembered, nil if there is none.
func (h *Handler) loadOf(table string) *job.Job {
	for _, j := range h.opts.Meta.Jobs().List() {
		var spec intake.Spec
		if j.Kind == intake.Kind && json.Unmarshal(j.Spec, &spec) == nil && spec.Table == table {
			return j
		}
	}
	return nil
}

func queryLoad(ctx context.Context, h *Handler, q *wire.QueryBulkLoadStatusRequest) wire.Message {
	answer, err := h.queryLoad(ctx, q.AppName)
	if err != nil {
		code, hint := h.codeOf(err)
		return &wire.QueryBulkLoadStatusResponse{Err: code, AppName: q.AppName, HintMsg: hint}
	}
	return answer
}

func (h *Handler) queryLoad(ctx context.Context, table string) (*wire.QueryBulkLoadStatusResponse, error) {
	t, err := h.table(ctx, wire.ErrAppNotExist, named(table))
	if err != nil {
		return nil, err
	}
	m, err := h.ask(ctx, wire.RPCQueryCfg, &wire.QueryCfgRequest{AppName: table, Here: true})
	if err != nil {
		return nil, err
	}
	answer := &wire.QueryBulkLoadStatusResponse{Err: wire.ErrOK, AppName: table, MaxReplicaCount: t.MaxReplicaCount, HintMsg: "this table has no recent bulk load"}
	var percent int32
	j := h.loadOf(table)
	if j != nil {
		answer.AppStatus, percent = statusOf(j), percentOf(j)
		answer.IsBulkLoading, answer.HintMsg = !j.Ended(), fmt.Sprintf("job %s: %s", j.ID, j.Why)
	}
	cfg, ok := m.(*wire.QueryCfgResponse)
	if !ok || cfg.Err != wire.ErrOK {
		return nil, refuse(wire.ErrServiceNotActive, "the control plane has no route for table %s yet", table)
	}
	// The job is one of the whole table: each replica is said to be as far as that.
	for i := range cfg.Partitions {
		p := &cfg.Partitions[i]
		states := map[wire.Address]wire.PartitionBulkLoadState{}
		if j != nil {
			ended := j.Ended()
			for _, at := range append(p.Secondaries, p.Primary) {
				states[at] = wire.PartitionBulkLoadState{DownloadProgress: &percent, IsCleanedUp: &ended}
			}
		}
		answer.PartitionsStatus = append(answer.PartitionsStatus, answer.AppStatus)
		answer.BulkLoadStates = append(answer.BulkLoadStates, states)
	}
	return answer, nil
}

func statusOf(j *job.Job) wire.BulkLoadStatus {
	switch {
	case j.Phase == job.Done:
		return wire.BulkLoadSucceed
	case j.Phase == job.Cancelled:
		return wire.BulkLoadCanceled
	case j.Phase == job.Failed:
		return wire.BulkLoadFailed
	case j.Decided:
		return wire.BulkLoadIngesting
	}
	return wire.BulkLoadDownloading
}

func percentOf(j *job.Job) int32 {
	switch {
	case j.Decided || j.Phase == job.Done:
		return 100
	case j.Total <= 0:
		return 0
	}
	return int32(100 * j.Completed / j.Total)
}

func controlLoad(ctx context.Context, h *Handler, q *wire.ControlBulkLoadRequest) wire.Message {
	code, hint := h.codeOf(h.controlLoad(ctx, q))
	return &wire.ControlBulkLoadResponse{Err: code, HintMsg: hint}
}

func (h *Handler) controlLoad(ctx context.Context, q *wire.ControlBulkLoadRequest) error {
	if _, err := h.table(ctx, wire.ErrAppNotExist, named(q.AppName)); err != nil {
		return err
	}
	j := h.loadOf(q.AppName)
	switch {
	case j == nil || j.Ended():
		return refuse(wire.ErrInactiveState, "no bulk load into table %s is running", q.AppName)
	case q.Type != wire.BulkLoadControlCancel && q.Type != wire.BulkLoadControlForceCancel:
		return refuse(wire.ErrOperationDisabled, "a bulk load cannot be paused: throttle it with load.bytes_per_second, or cancel it and start it again")
	case j.Decided:
		return refuse(wire.ErrInvalidState, "job %s can no longer be cancelled: the partitions are ingesting the load", j.ID)
	}
	answers := make(chan error, 1)
	defer h.opts.Meta.Attribute(j.ID, serving.Caller(ctx))()
	h.opts.Meta.Jobs().Cancel(j.ID, "by an operator", func(err error) { answers <- err })
	select {
	case err := <-answers:
		return err
	case <-ctx.Done():
		return fmt.Errorf("cancel job %s: %w", j.ID, ctx.Err())
	}
}

// clearLoad has nothing to do: a job that has ended has left nothing, and is forgotten by itself.
func clearLoad(ctx context.Context, h *Handler, q *wire.ClearBulkLoadRequest) wire.Message {
	_, err := h.table(ctx, wire.ErrAppNotExist, named(q.AppName))
	if j := h.loadOf(q.AppName); err == nil && j != nil && !j.Ended() {
		err = refuse(wire.ErrInvalidState, "job %s is loading table %s", j.ID, q.AppName)
	}
	code, hint := h.codeOf(err)
	return &wire.ClearBulkLoadResponse{Err: code, HintMsg: hint}
}
