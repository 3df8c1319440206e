// Package trust makes the entries of a links file by which clusters and a witness accept each other
// without any files: it reads each cluster's CAs, and has the clusters join the witness.
package trust

import (
	"cmp"
	"context"
	"fmt"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
)

// Control is a client of a cluster's admin API.
type Control interface {
	routes.Sender
	Info(ctx context.Context) (admin.Info, error)
}

// Cluster returns the entry of a running cluster. Without meta it has the addresses of all members.
func Cluster(ctx context.Context, c Control, meta []string) (links.Cluster, error) {
	info, err := c.Info(ctx)
	if err != nil {
		return links.Cluster{}, err
	}
	own, err := admin.IdentityRoute.Call(ctx, c, nil)
	if err != nil {
		return links.Cluster{}, fmt.Errorf("read the CAs of cluster %s: %w", info.Name, err)
	}
	if len(meta) == 0 {
		for _, m := range info.Metas {
			meta = append(meta, m.Client)
		}
	}
	return links.Cluster{
		Name: info.Name, ID: info.ID, Meta: meta, NodeCA: own.NodeCA, Secured: own.NodeCA != "", TLS: links.TLS{ServerName: own.ServerName},
	}, nil
}

// Check says why two results of Cluster cannot be paired.
func Check(a, b *links.Cluster) error {
	if a.NodeCA == "" {
		a, b = b, a
	}
	switch {
	case a.NodeCA == "":
		return nil
	case b.NodeCA == "":
		return fmt.Errorf("cluster %s is secured and %s is not, so anyone could change the rows and grants of both: "+
			"secure %[2]s as docs/security.md#secure-a-running-cluster describes", a.Name, b.Name)
	}
	ofA, errA := pki.ParseCAs("tls.ca_file of cluster "+a.Name, a.NodeCA)
	ofB, errB := pki.ParseCAs("tls.ca_file of cluster "+b.Name, b.NodeCA)
	return cmp.Or(errA, errB, pki.CheckApart(a.Name, b.Name, ofA, ofB))
}
