// Package certs makes the credentials of nodes for tests.
package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Node returns the keys of a loopback node with a name. It has a CA of its own, and also trusts
// those of others.
func Node(t testing.TB, name string, others ...*pki.Keyring) *pki.Keyring {
	ca, err := pki.NewAuthority("CA of "+name, time.Hour)
	testenv.Must(t, err)
	pair, err := ca.Issue(pki.Request{CommonName: name, Hosts: []string{"127.0.0.1"}, Server: true, Client: true, Validity: time.Hour})
	testenv.Must(t, err)
	own, cas := filepath.Join(t.TempDir(), "node.pem"), filepath.Join(t.TempDir(), "ca.crt")
	bundle := ca.PEM().Cert
	for _, k := range others {
		bundle = append(bundle, k.CAs().PEM()...)
	}
	testenv.Must(t, errors.Join(os.WriteFile(own, append(pair.Cert, pair.Key...), 0o600), os.WriteFile(cas, bundle, 0o600)))
	keys, err := pki.Open(pki.Files{CertFile: own, KeyFile: own, CAFile: cas})
	testenv.Must(t, err)
	return keys
}

// Presented is the state of a connection from the holder of some keys.
func Presented(keys *pki.Keyring) *tls.ConnectionState {
	own, _ := keys.Current()
	return &tls.ConnectionState{PeerCertificates: []*x509.Certificate{own.Leaf}}
}
