package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

const (
	// shortValidity is long enough to connect on a busy machine. The other rotations run meanwhile.
	shortValidity = 10 * time.Second
	// settleWrites is how many more writes each site must acknowledge after a rotation.
	settleWrites = 10
)

// rotate replaces every kind of credential while both sites take writes. No write may fail.
func (d *drill) rotate(ctx context.Context) error {
	ackedBefore, failedBefore := d.writeCounts()
	if err := d.awaitWrites(ctx, failedBefore); err != nil {
		return err
	}
	var expires time.Time
	for _, s := range []step{
		{"connect with a short-lived certificate", func(ctx context.Context) (err error) {
			expires, err = d.startShortLivedWriter(ctx)
			return err
		}},
		{"renew that certificate", func(ctx context.Context) error { return d.issueCertificate(ctx, d.west, writerName) }},
		{"east's certificate", func(ctx context.Context) error { return d.rotateNode(ctx, d.east) }},
		{"west's certificate", func(ctx context.Context) error { return d.rotateNode(ctx, d.west) }},
		{"the writer's token", func(ctx context.Context) error { return d.rotateToken(ctx, d.east, writerName) }},
		{"the link's token at east", func(ctx context.Context) error { return d.rotateToken(ctx, d.east, peerName) }},
		{"the link's token at west", func(ctx context.Context) error { return d.rotateToken(ctx, d.west, peerName) }},
		{"outlive the short-lived certificate", func(ctx context.Context) error { return d.awaitExpiry(ctx, expires) }},
	} {
		if err := s.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		if err := d.awaitWrites(ctx, failedBefore); err != nil {
			return fmt.Errorf("after %s: %w", s.name, err)
		}
	}
	acked, _ := d.writeCounts()
	d.notef("%d writes were acknowledged meanwhile, and none failed", acked-ackedBefore)
	now := time.Now()
	return errors.Join(d.awaitLink(ctx, d.east, now), d.awaitLink(ctx, d.west, now))
}

func (d *drill) writeCounts() (acked, failed int) {
	for _, w := range d.writers {
		a, f := w.counts()
		acked, failed = acked+a, failed+f
	}
	return acked, failed
}

// awaitWrites waits until the newest writer of each site has advanced. It fails once the writers
// have more failed writes than they had before.
func (d *drill) awaitWrites(ctx context.Context, failedBefore int) error {
	newest, want := map[string]*writer{}, map[string]int{}
	for _, w := range d.writers {
		acked, _ := w.counts()
		newest[w.site], want[w.site] = w, acked+settleWrites
	}
	return d.await(ctx, func() (status, error) {
		missing := 0
		for name, w := range newest {
			acked, _ := w.counts()
			missing += max(0, want[name]-acked)
		}
		if _, failed := d.writeCounts(); failed > failedBefore {
			return status{}, fmt.Errorf("%d writes failed: %v", failed-failedBefore, d.writers)
		}
		return status{done: missing == 0, progress: fmt.Sprint(missing, " writes to go")}, nil
	})
}

// startShortLivedWriter replaces west's writer by one whose certificate is about to expire.
func (d *drill) startShortLivedWriter(ctx context.Context) (expires time.Time, _ error) {
	if err := d.issueCertificate(ctx, d.west, writerName, "--valid", shortValidity.String()); err != nil {
		return expires, err
	}
	cert, err := readCertificate(d.certificate(d.west, writerName))
	if err != nil {
		return expires, err
	}
	return cert.NotAfter, d.startWriter(ctx, d.west)
}

// awaitExpiry waits until west has refused the expired certificate. Its file was replaced before, so
// only a connection that stayed open can have presented it.
func (d *drill) awaitExpiry(ctx context.Context, expires time.Time) error {
	expired := refusal{site: d.west.Name, detail: "certificate has expired", from: expires}
	d.refusals = append(d.refusals, expired)
	err := d.await(ctx, func() (status, error) {
		lines, err := readAudit(d.west)
		return status{done: expired.isAmong(lines), progress: "no refusal in the audit log"}, err
	})
	if err == nil {
		d.notef("the certificate of %s at west expired on an open connection", writerName)
	}
	return err
}

// rotateNode replaces a node's certificate, and waits until its listeners serve the new one.
func (d *drill) rotateNode(ctx context.Context, s *harness.Cluster) error {
	old, err := servedCertificate(ctx, s, s.Nodes[0].Data)
	if err != nil {
		return err
	}
	host, _, _ := net.SplitHostPort(s.Nodes[0].Data)
	if err := d.writeCertificate(ctx, s, old.Subject.CommonName, nodeCert(s), "--hosts", host); err != nil {
		return err
	}
	issued, err := readCertificate(nodeCert(s))
	if err != nil {
		return err
	}
	if issued.SerialNumber.Cmp(old.SerialNumber) == 0 {
		return fmt.Errorf("the new certificate has the old serial %x", old.SerialNumber)
	}
	for _, addr := range []string{s.Nodes[0].Meta, s.Nodes[0].Data} {
		err := d.await(ctx, func() (status, error) {
			served, err := servedCertificate(ctx, s, addr)
			if err != nil {
				return status{}, err
			}
			return status{done: served.Equal(issued), progress: fmt.Sprintf("%s serves serial %x", addr, served.SerialNumber)}, nil
		})
		if err != nil {
			return err
		}
	}
	d.notef("%s serves serial %.8x in place of %.8x", s.Name, issued.SerialNumber.Bytes(), old.SerialNumber.Bytes())
	return nil
}

func readCertificate(base string) (*x509.Certificate, error) {
	chain, err := pki.Certificates(base + ".crt")
	if err != nil {
		return nil, err
	}
	return chain[0], nil
}

// servedCertificate returns the verified certificate of one of a site's listeners.
func servedCertificate(ctx context.Context, s *harness.Cluster, addr string) (*x509.Certificate, error) {
	config, err := client.TLSFiles(s.CAFile(), "", "")()
	if err != nil {
		return nil, err
	}
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.(*tls.Conn).ConnectionState().PeerCertificates[0], nil
}

// rotateToken replaces a principal's token and revokes the old one, which must work until then and
// not afterwards.
func (d *drill) rotateToken(ctx context.Context, s *harness.Cluster, name string) error {
	current := client.TokenFile(d.tokenFile(s, name))
	secret, err := current()
	if err != nil {
		return err
	}
	old, id := func() (string, error) { return secret, nil }, access.Token{SHA256: access.Hash(secret)}.ID()
	if err := d.issueToken(ctx, s, name); err != nil {
		return err
	}
	if err := tryToken(ctx, s, old); err != nil {
		return fmt.Errorf("the old token, before it is revoked: %w", err)
	}
	revoked := refusal{site: s.Name, detail: "the token is revoked", from: time.Now()}
	if err := s.Run(ctx, nil, "security", "token", "revoke", id); err != nil {
		return err
	}
	if err := tryToken(ctx, s, old); !errors.Is(err, client.ErrDenied) {
		return fmt.Errorf("the revoked token got %v, want it denied", err)
	}
	d.refusals = append(d.refusals, revoked)
	d.notef("%s refuses the old token of %s", s.Name, name)
	return tryToken(ctx, s, current)
}

// tryToken looks up the table, which any role may.
func tryToken(ctx context.Context, s *harness.Cluster, token func() (string, error)) error {
	c, err := client.Open(ctx, client.Options{Metas: []string{s.Nodes[0].Meta}, TLS: client.TLSFiles(s.CAFile(), "", ""), Token: token})
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Table(ctx, table)
	return err
}
