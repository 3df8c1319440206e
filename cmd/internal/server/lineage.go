package server

import (
	"context"
	"errors"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// headTimeout bounds an applier's request for its source's history: the stream waits meanwhile.
const headTimeout = 5 * time.Second

// sourceHead is applier.Options.Head for a job.
func (d *seeder) sourceHead(job applier.Job) func(context.Context) (*export.Header, error) {
	return func(ctx context.Context) (*export.Header, error) {
		ctx, cancel := context.WithTimeout(ctx, headTimeout)
		defer cancel()
		source, _, err := d.clusters(ctx, &job.Config)
		if err != nil {
			return nil, err
		}
		if _, err := source.Table(ctx, job.Config.SourceTable); err != nil {
			return nil, err
		}
		return export.Head(ctx, source, export.Partition{Table: job.Source.Table, Partition: job.Source.Partition})
	}
}

// renew is seed.Options.Renew for a job.
func renew(job *applier.Job) func(context.Context, uint32) error {
	return func(ctx context.Context, above uint32) error {
		source := &admin.HTTP{Members: job.Config.Source.Meta, Timeout: settingsTimeout}
		return source.RenewLink(ctx, job.Link, above)
	}
}

// undecided is the link state for the error of a seed that waits for an operator, "" for others.
func undecided(err error) string {
	switch {
	case errors.Is(err, seed.ErrDiverged):
		return metaapi.LinkDiverged
	case errors.Is(err, seed.ErrPeerDiverged):
		return admin.LinkPeerDiverged
	}
	return ""
}
