package pki

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"
)

// backdate makes a new certificate acceptable to machines whose clocks are behind.
const backdate = 5 * time.Minute

// Pair is a certificate and its unencrypted private key, both PEM-encoded. Key is a secret.
type Pair struct{ Cert, Key []byte }

// Authority is a certificate authority. It is safe for concurrent use.
type Authority struct {
	cert *x509.Certificate
	key  crypto.Signer
	pem  Pair
	// chain is appended to every issued certificate. It is empty unless cert is an intermediate.
	chain []byte
}

// NewAuthority creates a self-signed authority with an ECDSA P-256 key. It cannot sign other
// authorities.
func NewAuthority(name string, validity time.Duration) (*Authority, error) {
	if name == "" || validity <= 0 {
		return nil, fmt.Errorf("create CA %q valid for %s: give a name and a positive validity", name, validity)
	}
	now := time.Now()
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: name},
		NotBefore: now.Add(-backdate), NotAfter: now.Add(validity),
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		IsCA:     true, BasicConstraintsValid: true, MaxPathLenZero: true,
	}
	pair, err := create(template, nil)
	if err != nil {
		return nil, fmt.Errorf("create CA %q: %w", name, err)
	}
	return parseAuthority(file{name, pair.Cert}, file{name, pair.Key})
}

// LoadAuthority reads an authority from PEM files. If it is an intermediate, the certificates in
// certFile are appended to those it issues.
func LoadAuthority(certFile, keyFile string) (*Authority, error) {
	cert, err := readFile("CA certificate", certFile)
	if err != nil {
		return nil, err
	}
	key, err := readFile("CA key", keyFile)
	if err != nil {
		return nil, err
	}
	return parseAuthority(cert, key)
}

func parseAuthority(certFile, keyFile file) (*Authority, error) {
	pair, err := parsePair(certFile, keyFile)
	if err != nil {
		return nil, err
	}
	cert := pair.Leaf
	if !cert.IsCA || cert.KeyUsage != 0 && cert.KeyUsage&x509.KeyUsageCertSign == 0 {
		return nil, fmt.Errorf("certificate %s (%s) may not sign certificates: use the CA's certificate and key",
			certFile.name, cert.Subject)
	}
	key, err := encodeKey(pair.PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("encode key %s: %w", keyFile.name, err)
	}
	a := &Authority{cert: cert, key: pair.PrivateKey.(crypto.Signer), pem: Pair{encodeCerts(pair.Certificate...), key}}
	if cert.CheckSignatureFrom(cert) != nil {
		a.chain = a.pem.Cert
	}
	return a, nil
}

// PEM returns a copy of the authority's own certificate and key.
func (a *Authority) PEM() Pair { return Pair{slices.Clone(a.pem.Cert), slices.Clone(a.pem.Key)} }

// Issue creates an ECDSA P-256 key and a certificate for it. The certificate is never valid
// outside the validity of the authority.
func (a *Authority) Issue(r Request) (Pair, error) {
	pair, err := a.issue(r)
	if err != nil {
		return Pair{}, fmt.Errorf("issue a certificate for %q: %w", r.CommonName, err)
	}
	return pair, nil
}

func (a *Authority) issue(r Request) (Pair, error) {
	now := time.Now()
	if now.After(a.cert.NotAfter) {
		return Pair{}, errors.New("the CA expired at " + stamp(a.cert.NotAfter) + ": create a new CA")
	}
	template, err := r.template()
	if err != nil {
		return Pair{}, err
	}
	template.NotBefore = slices.MaxFunc([]time.Time{now.Add(-cmp.Or(r.Backdate, backdate)), a.cert.NotBefore}, time.Time.Compare)
	template.NotAfter = slices.MinFunc([]time.Time{now.Add(r.Validity), a.cert.NotAfter}, time.Time.Compare)
	pair, err := create(template, a)
	pair.Cert = append(pair.Cert, a.chain...)
	return pair, err
}

// create generates a key and has issuer sign a certificate for it. With a nil issuer, the
// certificate is self-signed. crypto/x509 picks a random serial number.
func create(template *x509.Certificate, issuer *Authority) (Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, err
	}
	if issuer == nil {
		issuer = &Authority{cert: template, key: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.cert, key.Public(), issuer.key)
	if err != nil {
		return Pair{}, err
	}
	keyPEM, err := encodeKey(key)
	return Pair{encodeCerts(der), keyPEM}, err
}

func encodeCerts(ders ...[]byte) (text []byte) {
	for _, der := range ders {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return text
}

func encodeKey(key crypto.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}
