package direct

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/pki"
)

// From returns the options with which a node connects. The addresses that its control plane has
// learned replace those of the entry, which a table's descriptor has as they were applied.
func (o Options) From(n *pki.Node) Options {
	o.Node = n
	if n != nil && n.StoredMetas != nil {
		if current := n.StoredMetas(o.id); len(current) > 0 {
			o.Metas = current
		}
	}
	return o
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
		pki.Present(config, own)
		if n.StoredCA != nil {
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
