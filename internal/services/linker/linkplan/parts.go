package linkplan

import (
	"encoding/json"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// The planner and the Expander both make a cluster's rows here, so neither changes what the other has stored.

// linkPart returns a cluster's part of a link, without its witness and what it receives.
func linkPart(part *links.Part) (add admin.LinkPart, err error) {
	add = admin.LinkPart{
		Name: part.Link.Name, Table: part.Table, Remote: part.Remote.Name, ReadOnly: part.ReadOnly, RoleMS: part.RoleTime.Milliseconds(),
		Group: part.Link.Group,
	}
	if part.RemoteTable != part.Table {
		add.RemoteTable = part.RemoteTable
	}
	if w := part.Publish; w != nil {
		add.Stream = &admin.LinkStream{
			Name: w.Stream, Carries: w.Carries, RetainBytes: w.RetainBytes, RetainSeconds: int64(w.RetainTime.Seconds()),
			CutEveryMS: w.CutEvery.Milliseconds(), Config: links.Encode(&w.Config),
		}
	}
	add.Spec, err = part.Link.Spec()
	return add, err
}

func inboundPart(config *links.InboundConfig) *admin.LinkInbound {
	return &admin.LinkInbound{Source: config.SourceTable, Config: links.Encode(config), Points: config.Mode == links.Consistent}
}

func witnessPart(w *links.Witness, id, cluster string, x *links.Link) *admin.LinkWitness {
	config, _ := json.Marshal(w) // plain fields
	return &admin.LinkWitness{Name: w.Name, Cluster: cluster, ID: id, MaxLossMS: x.MaxLoss.Milliseconds(), Config: config}
}

func feedPart(x *links.Feed, config *links.FeedConfig) (admin.FeedPart, error) {
	spec, err := x.Spec()
	return admin.FeedPart{
		Name: x.Name, Table: x.Table, Snapshot: x.Snapshot == links.SnapshotInitial, Spec: spec,
		Stream: admin.LinkStream{
			Name: admin.FeedStream(x.Name), Carries: config.Carries(), Config: links.Encode(config),
			RetainBytes: uint64(x.RetainBytes), RetainSeconds: int64(x.RetainTime.Seconds()),
		},
	}, err
}
