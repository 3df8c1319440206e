package direct

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
)

// Node is how a node shows who it is to clusters and witnesses whose entries have their CAs inline.
// A nil Node presents nothing.
type Node struct {
	// Keys are the node's own, nil if it has no certificate.
	Keys *pki.Keyring
	// StoredCA returns the current NodeCA of a linked cluster, or "". It overrides that of an entry, so
	// that open clusters follow a change of CAs. It may be nil.
	StoredCA func(cluster uint8) string
}

// To is the function To for a node.
func (n *Node) To(c *links.Cluster) Options {
	o := To(c)
	o.Node = n
	return o
}

// Reach is the function Reach for a node.
func (n *Node) Reach(r admin.Remote) (Options, error) {
	c, err := Entry(r)
	return n.To(&c), err
}

// byNodeCA reports whether the cluster's entry has a NodeCA. Its copy in a table's descriptor lacks
// the text, and is the only kind that is secured without any credentials.
func (o Options) byNodeCA() bool {
	return o.Secured && o.TLS.CAFile == "" && o.TLS.CertFile == "" && (o.nodeCA != "" || o.Node != nil && o.Token == nil)
}

// nodeTLS returns the configuration of one connection, with the current certificate and CAs.
func (o Options) nodeTLS() (*tls.Config, error) {
	config, text := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: o.TLS.ServerName}, o.nodeCA
	if n := o.Node; n != nil {
		if n.Keys == nil {
			return nil, fmt.Errorf("this node has no certificate to present to %s: secure this cluster as docs/security.md describes", o.Name)
		}
		own, _ := n.Keys.Current()
		if pki.Present(config, own); n.StoredCA != nil {
			text = cmp.Or(n.StoredCA(o.id), text)
		}
	}
	if text == "" {
		return nil, fmt.Errorf("this node has not received the CA of cluster %s from its control plane", o.Name)
	}
	cas, err := pki.ParseCAs("the CA of "+o.Name, text)
	config.RootCAs = cas.Pool()
	return config, err
}

const dialTimeout = 10 * time.Second

func (o Options) dialByNodeCA(ctx context.Context, network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return o.Credentials().Handshake(ctx, conn, addr)
}
