package server

import (
	"errors"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// controlPlane is this node's member of the control plane. Service is nil without the meta role, and until
// openMeta has returned: the service is made from the features' jobs, and those call the service.
type controlPlane struct{ *meta.Service }

// leaders says where a table is led; only the control plane's leader knows.
func (c *controlPlane) leaders(table int32) ([]keys.NodeID, error) {
	if c.Service == nil {
		return nil, errors.New("this node is not a member of the control plane")
	}
	reply, err := c.Leaders(&metaapi.LeadersQuery{Table: table})
	if err != nil {
		return nil, err
	}
	return reply.Nodes, nil
}

// owner names this cluster in backups.
func (c *controlPlane) owner() (manifest.Cluster, error) {
	inv, err := c.Inventory(nil)
	if err != nil {
		return manifest.Cluster{}, err
	}
	return ownerOf(inv), nil
}

// identity names this cluster to those that it polls.
func (c *controlPlane) identity() (string, error) {
	self, err := c.owner()
	return admin.IdentityOf(self.UUID), err
}

func ownerOf(inv *meta.Inventory) manifest.Cluster {
	return manifest.Cluster{UUID: inv.Cluster.UUID, ID: inv.Cluster.ID, Name: inv.Cluster.Name}
}

// controlClient returns a client of this cluster's admin API, with a timeout for each request.
type controlClient = func(timeout time.Duration) *admin.HTTP

// connect serves a call on this node, and returns the way to make it to any node.
func connect[Q, A any](s *Server, e endpoint.Endpoint[Q, A], answer endpoint.Func[Q, A]) endpoint.Ask[Q, A] {
	e.Serve(s.transport, answer)
	return e.Among(endpoint.Nodes{Self: keys.NodeID(s.cfg.Node.ID), Book: s.book, Caller: s.transport}, answer)
}
