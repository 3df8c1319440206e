package server

import (
	"context"
	"encoding/json"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/services/jobs/splitjob"
	"github.com/pegasuskv/pegasus/internal/services/linker"
)

// splitJobs is the runner of partition splits, on the control plane's leader.
func (s *Server) splitJobs() *job.BackgroundRunner {
	return job.Background(&splitjob.Worker{
		Control:    func() splitjob.Control { return s.meta },
		GrowTopics: linker.GrowTopics,
	})
}

func (s *Server) splitChecks() meta.SplitChecks {
	return meta.SplitChecks{Blocks: loadsInto, Links: func(ctx context.Context, t metaapi.Table, _ int32) error {
		return linker.CheckSplit(ctx, &s.security.node, s.control, t)
	}}
}

// loadsInto reports whether a job is a bulk load into a table. Its files are built for the table's
// partitions, so the count must not change before they are ingested.
func loadsInto(j *job.Job, t *metaapi.Table) bool {
	if j.Kind != intake.Kind && j.Kind != intake.FollowKind {
		return false
	}
	var spec intake.Spec
	var saved struct {
		Table int32 `json:"table"` // it outlives a rename
	}
	return json.Unmarshal(j.Spec, &spec) == nil && spec.Table == t.Name || json.Unmarshal(j.Data, &saved) == nil && saved.Table == t.ID
}
