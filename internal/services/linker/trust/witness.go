package trust

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/services/witness"
)

const (
	witnessName    = "witness"
	witnessTimeout = 5 * time.Second
)

// Witness has clusters join a witness, and returns its entry. It can be repeated. A dry run checks
// the pin and the secret, and changes nothing. text is a join string or a file with one; for
// unsecured clusters, it is the address of a witness without TLS.
func Witness(ctx context.Context, text string, dryRun bool, clusters ...*links.Cluster) (links.Witness, error) {
	if data, err := os.ReadFile(text); err == nil {
		text = string(data)
	}
	if slices.ContainsFunc(clusters, func(c *links.Cluster) bool { return c.Secured && c.NodeCA == "" }) {
		return links.Witness{}, errors.New("the clusters are linked with credential files, and a witness knows clusters by their node_ca: " +
			"first put that in place of token and tls, as docs/security.md#link-secured-clusters describes")
	}
	if slices.ContainsFunc(clusters, func(c *links.Cluster) bool { return c.NodeCA == "" }) {
		return plainWitness(ctx, text)
	}
	join, err := witness.ParseJoin(text)
	if err != nil {
		return links.Witness{}, err
	}
	w := links.Witness{Name: witnessName, Address: join.Address}
	if w.CA, err = pinnedCA(ctx, join); err != nil {
		return w, err
	}
	var q admin.WitnessJoin
	for _, c := range clusters {
		if !dryRun {
			q.Clusters = append(q.Clusters, admin.WitnessMember{WitnessCluster: admin.WitnessCluster{Name: c.Name, ID: c.ID}, NodeCA: c.NodeCA})
		}
	}
	reach := direct.To(w.AsCluster())
	reach.Token = func() (string, error) { return join.Secret, nil }
	if err := reach.Control(witnessTimeout).JoinWitness(ctx, q); err != nil {
		return w, fmt.Errorf("join the witness at %s: %w", w.Address, err)
	}
	return w, nil
}

// pinnedCA fetches the CA that a join string names. Nothing is sent on this unverified connection.
func pinnedCA(ctx context.Context, join witness.Join) (string, error) {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: witnessTimeout}, Config: &tls.Config{InsecureSkipVerify: true}}
	conn, err := dialer.DialContext(ctx, "tcp", join.Address)
	if err != nil {
		return "", fmt.Errorf("reach the witness at %s: %w: start it, or correct the address at the end of the join string", join.Address, err)
	}
	defer conn.Close()
	for _, cert := range conn.(*tls.Conn).ConnectionState().PeerCertificates {
		if witness.Pin(cert) == join.Pin {
			return pki.CAs{cert}.PEM(), nil
		}
	}
	return "", fmt.Errorf("%s is not the witness that made this join string: %s", join.Address, witness.WhereIsJoin)
}

func plainWitness(ctx context.Context, address string) (links.Witness, error) {
	const remedy = "start the witness with --insecure and give its HOST:PORT, or secure the clusters"
	if _, _, err := net.SplitHostPort(address); err != nil || strings.Contains(address, "@") {
		return links.Witness{}, errors.New("unsecured clusters have no certificates with which to join a witness: " + remedy)
	}
	w := links.Witness{Name: witnessName, Address: address}
	if _, err := direct.To(w.AsCluster()).Control(witnessTimeout).Witness(ctx, nil); err != nil {
		return w, fmt.Errorf("reach the witness at %s without TLS: %w: %s", address, err, remedy)
	}
	return w, nil
}
