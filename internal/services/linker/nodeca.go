package linker

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
)

// Own is what decides whether a node and a cluster with a node_ca can accept each other.
type Own struct {
	Cluster    string
	Keys       *pki.Keyring // nil without a certificate
	ClientCAs  pki.CAs
	Authorizes bool // its security.mode is not off
	Version    metaapi.ClusterVersion
	// Publishes is Linker.Publishes, nil without the data role.
	Publishes func(topic string) bool
}

// node ignores the stored CAs, because a plan may replace them.
func (o Own) node() *pki.Node { return &pki.Node{Keys: o.Keys} }

// CheckCA says why the nodes of a remote cluster would have another role here than link-peer.
func (o Own) CheckCA(remote, nodeCA string) error {
	cas, err := pki.ParseCAs("node_ca of cluster "+remote, nodeCA)
	if err != nil {
		return err
	}
	if len(o.ClientCAs) == 0 || !o.Authorizes {
		return fmt.Errorf("cluster %s has a node_ca, which needs tls.client_ca_file and a security.mode of log or enforce here: see docs/security.md", remote)
	}
	if ca := o.ClientCAs.Shared(cas); ca != nil {
		return fmt.Errorf("CA %q of the nodes of cluster %s is also a CA of clients here, so that cluster could act as any client: remove it from tls.client_ca_file",
			ca.Subject.CommonName, remote)
	}
	return pki.CheckApart(o.Cluster, remote, o.Keys.CAs(), cas)
}

// checkRemote verifies a remote cluster's certificate. That cluster need not accept this node yet: it
// gets this cluster's CA with its own part of the plan.
func (o Own) checkRemote(ctx context.Context, r admin.Remote) (warnings []string, _ error) {
	reach, err := readCredentials(o.node(), r)
	if err = cmp.Or(o.CheckCA(r.Name, r.NodeCA), err); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, remoteCheckTimeout)
	defer cancel()
	_, err = reach.Control(remoteCheckTimeout).Info(ctx)
	switch refusal := refusalIn(err, true); {
	case err == nil, admin.Refused(refusal, http.StatusUnauthorized):
		return nil, nil
	case refusal != nil:
		return nil, fmt.Errorf("cluster %s does not match the node_ca and addresses of its entry: %w: pegasus site pair reads its current CAs", r.Name, refusal)
	}
	return []string{fmt.Sprintf("cluster %s cannot be reached, so the link may not start: %v", r.Name, err)}, nil
}

// firstLinkWith returns the name under which the problems with a remote cluster are reported.
func firstLinkWith(q *admin.LinkCheck, remote string) string {
	if i := slices.IndexFunc(q.Links, func(k admin.LinkPart) bool { return k.Remote == remote }); i >= 0 {
		return q.Links[i].Name
	}
	return ""
}

// checkWitness returns errcode.NotJoined if the cluster has not joined the witness, as in the dry run of a pair.
func checkWitness(ctx context.Context, node *pki.Node, w *admin.LinkWitness) (warnings []string, _ error) {
	_, err := (&Remotes{Node: node}).AskWitness(ctx, w.Config, &admin.WitnessQuery{Witness: w.ID})
	if admin.Refused(err, http.StatusForbidden) {
		return nil, errcode.Errorf(errcode.NotJoined, "witness %s accepts this cluster only after pegasus site pair --witness with its join string", w.Name)
	} else if err != nil {
		return nil, fmt.Errorf("witness %s cannot be asked: %w", w.Name, err)
	}
	return nil, nil
}
