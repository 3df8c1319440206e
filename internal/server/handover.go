package server

import (
	"context"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/jobs/backlogjob"
)

// failovers runs the jobs that move the writer of links.
type failovers struct {
	meta      *controlPlane
	control   controlClient
	clusterID uint8
	identity  *node.Identity
	self      func(part string) func() direct.Options

	connections admin.Connections // of busyControl
}

// busyControl is control for the requests that the failover of a site makes for each table.
func (f *failovers) busyControl() *admin.HTTP {
	control := f.control(settingsTimeout)
	control.Reuse = &f.connections
	return control
}

// jobs runs the switchovers, failovers or failbacks of links.
func (f *failovers) jobs(kind string) *job.BackgroundRunner {
	return job.Background(handover.Worker{Site: kind == handover.KindSite, New: func() (*handover.Job, func() error) {
		own := f.self(kind)()
		here := admin.Remote{Name: own.Name, ID: f.clusterID, Meta: own.Metas}
		network := &handover.Live{Timeout: settingsTimeout, Reach: func(cluster admin.Remote) (direct.Options, error) {
			if cluster.ID == here.ID {
				return f.self(kind)(), nil
			}
			return direct.Reach(cluster, direct.Access{Node: own.Node})
		}}
		salvage := handover.Salvage{KeepApplying: f.meta.KeepApplying}
		if f.identity.ClusterVersion() >= metaapi.Version4 {
			salvage.SaveBacklog = f.saveBacklog
		}
		return &handover.Job{Kind: kind, Here: here, Network: network, LoadLink: intake.FollowedLink, Salvage: salvage}, network.Close
	}})
}

// saveBacklog is handover.Salvage.SaveBacklog.
func (f *failovers) saveBacklog(
	ctx context.Context, target *handover.Site, lost handover.Table, held []handover.Origin, heads []export.Header,
) (string, error) {
	id, spec := backlogjob.For(target, lost, held, heads)
	if _, err := f.meta.Jobs().Get(id); err == nil { // an earlier attempt has started it, perhaps at lower positions
		return id, nil
	}
	_, err := f.busyControl().CreateJob(ctx, id, backlogjob.Kind, spec)
	return id, err
}

// backlogPasses is how many passes all save-backlog jobs begin in a second. Those of a site start together,
// while applications still wait for the failover.
const backlogPasses = 3

func (f *failovers) backlogJobs() *job.BackgroundRunner {
	self := f.self(backlogjob.Kind)
	return job.Background(backlogjob.Worker{
		Passes: rate.NewLimiter(backlogPasses, backlogPasses),
		Open:   func(ctx context.Context) (backlogjob.Nodes, error) { return direct.Open(ctx, self()) },
		Link: func(ctx context.Context, name string) (admin.Link, error) {
			return f.busyControl().Link(ctx, name)
		},
	})
}
