package links

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Witness is a pegasus witness at a third site.
type Witness struct {
	// The name by which pairs and links refer to this entry. Required.
	Name string `yaml:"name" json:"name"`
	// The witness's `HOST:PORT`. Required.
	Address string `yaml:"address" json:"address"`
	// How the clusters' control planes connect to the witness. `cert_file` and `key_file` are for a witness with
	// `--client-ca`.
	TLS TLS `yaml:"tls" json:"tls,omitzero"`
	// The secret in the witness's `--token-file`. Needs `ca_file` under `tls`.
	Token Secret `yaml:"token" json:"token,omitzero"`
	// The CA of a witness that has made its own certificate, in PEM, as `site pair --witness` stores it. It replaces
	// `tls` and `token`, because nodes present their own certificates.
	CA string `yaml:"ca,omitempty" json:"ca,omitempty"`
}

// AsCluster returns a cluster entry that is reached as the witness is.
func (w *Witness) AsCluster() *Cluster {
	if w.CA != "" {
		return &Cluster{Name: w.Name, Meta: []string{w.Address}, TLS: TLS{ServerName: admin.WitnessHost}, Secured: true, NodeCA: w.CA}
	}
	return &Cluster{Name: w.Name, Meta: []string{w.Address}, TLS: w.TLS, Token: w.Token, Secured: w.TLS.On()}
}

// Witness returns the witness of a link, nil if it has none.
func (f *File) Witness(x *Link) *Witness {
	if i := slices.IndexFunc(f.Witnesses, func(w Witness) bool { return w.Name == x.Witness }); i >= 0 {
		return &f.Witnesses[i]
	}
	return nil
}

// leastLag is the part of a failover's loss that even an idle link has: closed timestamps and reports
// are about a second apart.
const leastLag = 5 * time.Second

// witnesses checks the witnesses, and what links say of them.
func (c *checker) witnesses() {
	names := map[string]string{}
	for i := range c.file.Witnesses {
		at, w := fmt.Sprintf("witnesses[%d]", i), &c.file.Witnesses[i]
		c.unique(at+".name", w.Name, names)
		c.address(at+".address", w.Address)
		if w.CA != "" {
			c.witnessCA(at, w)
			continue
		}
		c.tls(at+".tls", &w.TLS)
		c.secret(at+".token", w.Token)
		if (w.TLS.On() || w.Token.Set()) && w.TLS.CAFile == "" || w.TLS.SystemRoots {
			c.add(at+".tls", "ca_file is required, without system_roots: the CA that signed the witness's certificate")
		}
	}
	watched, groups := map[place]string{}, map[[3]string]*Link{}
	for i := range c.file.Links {
		at, x := fmt.Sprintf("links[%d]", i), &c.file.Links[i]
		if strings.Trim(x.Group, nameChars) != "" {
			c.add(at+".group", "%q: use letters, digits, dots, dashes and underscores", x.Group)
		}
		group := [3]string{min(x.From, x.To), max(x.From, x.To), x.Group}
		if groups[group] = cmp.Or(groups[group], x); x.Group != "" && groups[group].Witness != x.Witness {
			c.add(at+".witness", "link %s of group %s has another witness or none, so they could not fail over together", groups[group].Name, x.Group)
		}
		c.known(at+".witness", x.Witness, "witness", names)
		c.witnessed(at, x, watched)
	}
}

// witnessed checks what a witness needs of a link. watched has the link with a witness of each table.
func (c *checker) witnessed(at string, x *Link, watched map[place]string) {
	c.mutual(at, x)
	if x.Witness == "" {
		if x.MaxLoss != 0 {
			c.add(at+".max_loss", "needs a witness")
		}
		return
	}
	if x.Fence != Strict {
		c.add(at+".witness", "needs fence: strict, or both clusters could accept writes")
	}
	if len(x.HashKeyPrefixes) > 0 {
		c.add(at+".witness", "excludes hash_key_prefixes: a failover would lose all other rows")
	}
	x.MaxLoss = cmp.Or(x.MaxLoss, x.FenceTimeout+20*time.Second+3*x.CutEvery)
	if least := x.FenceTimeout + leastLag + x.CutEvery; x.MaxLoss < least {
		c.add(at+".max_loss", "%s would refuse every failover: a writer that is cut off accepts writes for fence_timeout, so set at least %s", x.MaxLoss, least)
	}
	for _, table := range []place{{x.From, x.Table}, {x.To, x.RemoteTable}} {
		if other := watched[table]; other != "" {
			c.add(at+".witness", "%s already has a witness on link %s, and two standbys could both take over", table, other)
		}
		watched[table] = x.Name
	}
}
