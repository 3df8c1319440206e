package links

import (
	"github.com/pegasuskv/pegasus/internal/basics/pki"
)

// inlineCAs checks PEM text, and rewrites it so that equal certificates have equal texts.
func (c *checker) inlineCAs(field string, text *string) pki.CAs {
	cas, err := pki.ParseCAs("the value", *text)
	if err != nil {
		c.add(field, "%v", err)
		return nil
	}
	*text = cas.PEM()
	return cas
}

// nodeCA checks the credentials of a cluster that has a NodeCA.
func (c *checker) nodeCA(at string, x *Cluster) {
	x.Secured = true
	if x.Token.Set() || x.TLS != (TLS{ServerName: x.TLS.ServerName}) {
		c.add(at+".node_ca", "makes nodes present their own certificates: remove token, and all of tls but server_name")
	}
	cas := c.inlineCAs(at+".node_ca", &x.NodeCA)
	for _, earlier := range c.file.Clusters {
		if earlier.Name == x.Name {
			break
		}
		others, _ := pki.ParseCAs("", earlier.NodeCA) // reported at that entry
		if err := pki.CheckApart(earlier.Name, x.Name, others, cas); err != nil {
			c.add(at+".node_ca", "%v", err)
		}
	}
}

func (c *checker) witnessCA(at string, w *Witness) {
	c.inlineCAs(at+".ca", &w.CA)
	if w.TLS.On() || w.Token.Set() {
		c.add(at+".ca", "makes nodes present their own certificates: remove tls and token")
	}
}

// mutual checks that the nodes' certificates are accepted wherever a link presents them. An entry
// without credentials passes, because the links file in a backup has such a one for its own cluster.
func (c *checker) mutual(at string, x *Link) {
	var inline, files string
	for _, end := range c.file.Clusters {
		switch {
		case end.Name != x.From && end.Name != x.To:
		case end.NodeCA != "":
			inline = end.Name
		case end.Secured:
			files = end.Name
		}
	}
	if inline != "" && files != "" {
		c.add(at, "cluster %s has a node_ca, and would not accept the nodes of %s: give both a node_ca, or neither", inline, files)
	}
	if w := c.file.Witness(x); w != nil && w.CA != "" && inline == "" {
		c.add(at+".witness", "a witness with a ca knows clusters by their node_ca: pegasus site pair --witness sets up both")
	}
}
