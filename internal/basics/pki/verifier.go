package pki

import (
	"crypto/sha256"
	"crypto/x509"
	"slices"
	"sync"
	"time"
)

// maxVerified bounds a Verifier. A full one is emptied.
const maxVerified = 1024

// Verifier is VerifyClient for chains that come with each request. It remembers those that it has accepted, because
// a signature takes longer than most requests. The zero value is ready, and safe for concurrent use.
type Verifier struct {
	mu       sync.Mutex // guards accepted
	accepted map[presentation][][]*x509.Certificate
}

type presentation struct {
	chain [sha256.Size]byte
	roots *x509.CertPool
}

// VerifyClient needs roots that never change. The caller must not change the result.
func (v *Verifier) VerifyClient(chain []*x509.Certificate, roots *x509.CertPool, now time.Time) ([][]*x509.Certificate, error) {
	sum, key := sha256.New(), presentation{roots: roots}
	for _, cert := range chain {
		sum.Write(cert.Raw) // which has its length
	}
	sum.Sum(key.chain[:0])
	v.mu.Lock()
	chains := v.accepted[key]
	v.mu.Unlock()
	invalid := func(c *x509.Certificate) bool { return now.Before(c.NotBefore) || now.After(c.NotAfter) }
	if chains != nil && !slices.ContainsFunc(slices.Concat(chains...), invalid) {
		return chains, nil
	}
	chains, err := VerifyClient(chain, roots, now)
	if err != nil {
		return nil, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.accepted == nil || len(v.accepted) == maxVerified {
		v.accepted = map[presentation][][]*x509.Certificate{}
	}
	v.accepted[key] = chains
	return chains, nil
}
