package guard

import (
	"crypto/x509"
	"slices"
	"sync"

	"github.com/pegasuskv/pegasus/internal/basics/pki"
)

// maxIssuedPrincipals bounds the principals that are remembered. Further ones count as never seen.
const maxIssuedPrincipals = 4096

// issuers remembers which CAs have signed the certificates that clients have presented, because a standby must accept those too.
type issuers struct {
	mu sync.Mutex // guards of
	of map[string][]*x509.Certificate
}

func (i *issuers) note(principal string, ca *x509.Certificate) {
	i.mu.Lock()
	defer i.mu.Unlock()
	known := i.of[principal]
	if (known != nil || len(i.of) < maxIssuedPrincipals) && !slices.ContainsFunc(known, ca.Equal) {
		i.of[principal] = append(known, ca)
	}
}

// Issuers returns admin.NodeSettings.Certificates.
func (g *Guard) Issuers() map[string][]string {
	i := g.state.Load().issuers
	i.mu.Lock()
	defer i.mu.Unlock()
	all := map[string][]string{}
	for principal, cas := range i.of {
		all[principal] = pki.CAs(cas).Names()
	}
	return all
}
