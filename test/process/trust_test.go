package process

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/verify"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

// asNode reaches a site with the certificate that a node has now.
func (p *pair) asNode(of, at int) direct.Options {
	copied := p.t.TempDir()
	testenv.Must(p.t, os.CopyFS(copied, os.DirFS(filepath.Dir(p.node(of).Config))))
	opts := p.AsAdmin(at)
	opts.TLS.CertFile, opts.TLS.KeyFile = filepath.Join(copied, "node.crt"), filepath.Join(copied, "node.key")
	return opts
}

// awaitRefusal waits until a site takes a certificate for nobody's.
func (p *pair) awaitRefusal(caller direct.Options) {
	p.t.Helper()
	testenv.Eventually(p.t, "the trust ends", func(ctx context.Context) error {
		if who, err := caller.Control(patience).WhoAmI(ctx); !admin.Refused(err, http.StatusUnauthorized) {
			return fmt.Errorf("the caller is %+v: %w", who, err)
		}
		return nil
	})
}

// renew issues a node's certificate from the CA in dir, and waits until the node presents it.
func (p *pair) renew(site int, dir string) {
	own := filepath.Join(filepath.Dir(p.node(site).Config), "node")
	p.want(twosites.Names[site], "security cert node1 --hosts 127.0.0.1 --replace --dir "+dir+" --out "+own, 0)
	issued, err := pki.Certificates(own + ".crt")
	testenv.Must(p.t, err)
	trusting, err := p.AsAdmin(site).Credentials().TLS()
	testenv.Must(p.t, err)
	testenv.Eventually(p.t, "the node presents it", func(context.Context) error {
		conn, err := tls.Dial("tcp", p.node(site).Meta, trusting)
		if err != nil {
			return err
		}
		defer conn.Close()
		if !conn.ConnectionState().PeerCertificates[0].Equal(issued[0]) {
			return errors.New("it has the previous one")
		}
		return nil
	})
}

// announceCAs repeats pegasus site pair once east and the witness have east's CA file.
func (p *pair) announceCAs(file string) {
	cas, err := pki.Certificates(file)
	testenv.Must(p.t, err)
	testenv.Eventually(p.t, "the witness learns the CAs", func(context.Context) error {
		stored, err := os.ReadFile(filepath.Join(p.WitnessDir(), "clusters.json"))
		if !bytes.Contains(stored, fmt.Appendf(nil, "%q", pki.CAs(cas).PEM())) {
			return errors.Join(err, errors.New("it has others"))
		}
		return nil
	})
	p.want("east", "site pair east west --yes", 0)
}

// writeWithoutFail writes to east until stop is called. No write may fail.
func (p *pair) writeWithoutFail() (stop func()) {
	table := p.open(p.As(twosites.Application, east).SDK())
	ctx, cancel := context.WithCancel(p.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for n := 0; retry.Sleep(ctx, 10*time.Millisecond) == nil; n++ {
			if err := table.Set(ctx, fmt.Append(nil, "key", n), nil, nil); err != nil && ctx.Err() == nil {
				p.t.Errorf("write %d: %v", n, err)
			}
		}
	})
	stop = func() { cancel(); running.Wait() }
	p.t.Cleanup(stop)
	return stop
}

// checkNoDenials reads the audit logs from a time on.
func (p *pair) checkNoDenials(since time.Time) {
	for site := range p.Clusters {
		text, err := os.ReadFile(filepath.Join(p.node(site).DataDir, "audit.jsonl"))
		testenv.Must(p.t, err)
		for line := range bytes.Lines(text) {
			var e struct {
				Time   time.Time
				Result string
			}
			if json.Unmarshal(line, &e) == nil && e.Result == "denied" && e.Time.After(since) {
				p.t.Errorf("%s: %s", twosites.Names[site], line)
			}
		}
	}
}

// wantRedirectionBlamed checks the error of a context of east alone, whose credentials do not fit the writer west.
func (p *pair) wantRedirectionBlamed(at string) {
	p.t.Helper()
	var out []byte
	testenv.Eventually(p.t, "a rejected certificate", func(ctx context.Context) error {
		out, _ = p.Command(ctx, strings.Fields("kv get t0 k s --timeout 500ms --context "+at)...).CombinedOutput()
		if !bytes.Contains(out, []byte("x509")) {
			return errors.New(string(out))
		}
		return nil
	})
	if text := string(out); !strings.Contains(text, "east redirects the table to cluster west") || !strings.Contains(text, "--sites") ||
		strings.Contains(text, "Rotate credentials") {
		p.t.Errorf("context %s: %s", at, text)
	}
}

// The paths between the sites are tried after the rotation, when no connection from before is of use.
func TestSecuredPairOutlivesItsCertificates(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Paired: true, LinkKeys: "fence_timeout: 1m"})
	began, stop, old := time.Now(), p.writeWithoutFail(), p.asNode(east, west)
	if answer, err := admin.ClientFor(old.Credentials()).Get("https://" + p.node(west).Peer + access.SnapshotPath); err == nil {
		answer.Body.Close()
		t.Errorf("the peer listener answers a node of the other site: %s", answer.Status)
	}
	p.renew(east, p.SecurityDir(east))
	p.renew(west, p.SecurityDir(west))

	next, bundle := filepath.Join(t.TempDir(), "next"), filepath.Join(filepath.Dir(p.node(east).Config), "ca.crt")
	nextCA := filepath.Join(next, "admin", "ca.crt")
	p.want("east", "security init "+next, 0)
	testenv.Must(t, errors.Join(twosites.AppendCA(p.CAFile(), nextCA), twosites.AppendCA(bundle, nextCA)))
	p.announceCAs(bundle)
	p.renew(east, next)
	p.want("east", "security grant visitor --role monitor", 0)
	p.want("east", "security revoke visitor --role monitor", 0) // each site has read the other's catalog
	p.checkNoDenials(began)
	testenv.Must(t, os.Rename(nextCA, bundle))
	p.announceCAs(bundle)
	p.awaitRefusal(old)
	stop()

	p.want("east", "table create users --partitions 2", 0)
	p.await("west", "link status users", 0)
	p.await("west", "site status", 0)
	p.want("east", "bulkload start --table users --wait "+writeUsers(t, 2, 100), 0)
	p.await("west", "kv count users", 0, "100")
	p.want("east", "table split t0 --partitions 4 --dry-run", 0)
	p.want("west", "link resync t0 --reason test --yes", 0)
	p.await("west", "site status", 0)
	p.want("west", "link verify t0", 0)
	_, err := p.Control(west).CreateJob(t.Context(), "compare", verify.Kind, verify.Spec{Link: "t0"}) // as verify_every does
	testenv.Must(t, err)
	p.want("west", "job wait compare", 0)
	p.want("east", "site switch --to west", 0)
	testenv.Must(t, p.open(p.As(twosites.Application, east).SDK()).Set(t.Context(), []byte("redirected"), nil, nil))
	p.wantRedirectionBlamed("east") // west refuses east's admin
	p.want("east", "context set lone --meta "+p.Clusters[east].Metas()[0]+" --ca "+bundle+" --token-file "+p.TokenFile(twosites.Application), 0)
	p.wantRedirectionBlamed("lone") // it lacks west's CA
	p.await("east", "site status", 0)
	p.want("west", "site unpair --yes", 0)
	p.awaitRefusal(p.asNode(east, west))
	p.awaitRefusal(p.asNode(west, east))
}
