package witness

import (
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
)

// The files of a witness that sets itself up; see docs/formats/witness.md.
const (
	keyFile  = "ca.key" // with its certificate, so that one write creates both
	caFile   = "ca.crt"
	JoinFile = "join"
)

// validity outlasts the witness: clusters pin its CA, and an expiry would only end automatic failovers.
const validity = 100 * 365 * 24 * time.Hour

const startOver = "remove the file, start the witness, and run pegasus site pair --witness with its join string"

// setUp reads or creates the credentials in the locked data directory.
func (w *Witness) setUp() error {
	dir := w.opts.Dir
	ca, err := openAuthority(dir)
	if err != nil {
		return err
	}
	cas, err := pki.ParseCAs(keyFile, string(ca.PEM().Cert))
	if err != nil {
		return err
	}
	if w.TLS, err = listenerTLS(ca, w.opts.Advertise); err != nil {
		return err
	}
	if w.members, err = readMembers(dir); err != nil {
		return err
	}
	pin := Pin(cas[0])
	w.Join, w.Unused = Join{pin, secretFor(dir, pin), w.opts.Advertise}, len(w.members.Clusters) == 0
	return errors.Join(node.Dir(dir).Replace(caFile, ca.PEM().Cert), node.Dir(dir).Replace(JoinFile, []byte(w.Join.Text()+"\n")))
}

// secretFor returns the stored secret, or a new one. That costs nothing, because only joins need it.
func secretFor(dir, pin string) string {
	text, _ := node.Dir(dir).Read(JoinFile)
	if join, _ := ParseJoin(string(text)); join.Pin == pin {
		return join.Secret
	}
	return rand.Text()
}

func openAuthority(dir string) (*pki.Authority, error) {
	path := filepath.Join(dir, keyFile)
	ca, err := pki.LoadAuthority(path, path)
	switch {
	case err == nil:
		return ca, nil
	case !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%w; or %s", err, startOver)
	}
	if ca, err = pki.NewAuthority("Pegasus witness", validity); err != nil {
		return nil, err
	}
	return ca, node.Dir(dir).Replace(keyFile, slices.Concat(ca.PEM().Cert, ca.PEM().Key))
}

// listenerTLS only requests a client's certificate: which CA counts depends on the query.
func listenerTLS(ca *pki.Authority, address string) (*tls.Config, error) {
	host, _, _ := net.SplitHostPort(address) // Issue refuses an empty one
	issued, err := ca.Issue(pki.Request{
		CommonName: "witness", Hosts: []string{admin.WitnessHost, host}, Server: true, Validity: validity,
		Backdate: validity, // to the CA's start, because the clusters' clocks may be behind this one
	})
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(slices.Concat(issued.Cert, ca.PEM().Cert), issued.Key) // a join fetches the CA from the chain
	return &tls.Config{
		MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequestClientCert, SessionTicketsDisabled: true,
	}, err
}
