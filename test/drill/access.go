package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// The principals of each site, besides its admin.
const (
	writerName  = "writer"
	checkerName = "checker"
	loaderName  = "loader"
	backupName  = "backup"
	peerName    = "peer" // the nodes of the other site
)

// principal has the least roles that its part of the drill needs.
type principal struct {
	name     string
	roles    []string // flags of pegasus security grant
	operator bool     // it runs commands, so it has a context
}

func (d *drill) principals(s *harness.Cluster) []principal {
	all := []principal{
		{name: writerName, roles: []string{"--role", "write", "--table", table}},
		{name: checkerName, roles: []string{"--role", "read", "--table", table + "," + restoredTable}},
	}
	if s == d.west {
		return append(all, principal{name: peerName, roles: []string{"--role", "link-peer", "--cluster", d.east.Name}})
	}
	return append(all,
		principal{name: peerName, roles: []string{"--role", "link-peer", "--cluster", d.west.Name}},
		principal{name: loaderName, roles: []string{"--role", "backup,write", "--table", table}, operator: true},
		principal{name: backupName, roles: []string{"--role", "backup", "--table", access.AllTables}, operator: true})
}

// hasCertificate reports whether a principal has a client certificate. All others have tokens.
func (d *drill) hasCertificate(s *harness.Cluster, name string) bool {
	return s == d.west && name == writerName
}

func (d *drill) linkSecrets() linkSecrets { return linkSecrets(filepath.Join(d.dir, "links")) }
func (d *drill) clientsDir() string       { return filepath.Join(d.dir, "clients") }

func contextOf(s *harness.Cluster, name string) string { return s.Name + "-" + name }

// certificate is the name of a principal's certificate and key, without .crt and .key.
func (d *drill) certificate(s *harness.Cluster, name string) string {
	return filepath.Join(d.clientsDir(), contextOf(s, name))
}

func (d *drill) tokenFile(s *harness.Cluster, name string) string {
	if name == peerName {
		return d.linkSecrets().tokenFile(s.Name)
	}
	return filepath.Join(d.clientsDir(), contextOf(s, name)+".token")
}

// as returns the site as an operator other than the admin sees it.
func (d *drill) as(s *harness.Cluster, name string) *harness.Cluster {
	if !d.secure {
		return s
	}
	return s.As(contextOf(s, name))
}

func (d *drill) clientOptions(s *harness.Cluster, name string) client.Options {
	opts := client.Options{Metas: []string{s.Nodes[0].Meta}}
	if base := d.certificate(s, name); d.secure && d.hasCertificate(s, name) {
		opts.TLS = client.TLSFiles(s.CAFile(), base+".crt", base+".key")
	} else if d.secure {
		opts.TLS, opts.Token = client.TLSFiles(s.CAFile(), "", ""), client.TokenFile(d.tokenFile(s, name))
	}
	return opts
}

// secureSite gives a site that is not running new CAs, and a configuration that enforces roles.
func (d *drill) secureSite(ctx context.Context, s *harness.Cluster) error {
	if err := errors.Join(os.MkdirAll(d.clientsDir(), 0o700), os.MkdirAll(string(d.linkSecrets()), 0o700)); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(d.dir, s.Name+"-security-")
	if err != nil {
		return err
	}
	links := d.linkSecrets()
	settings, env := d.files.login()
	s.Settings = fmt.Sprintf("security: {secret_files: [%q], audit_file: %q}\n%s", links, auditLog(s), settings)
	s.LinkKeys = linksfile.Secured(links.caFile(s.Name), links.tokenFile(s.Name))
	s.CommandEnv = append(env, "PEGASUS_CLIENT_CONTEXTS_FILE="+filepath.Join(d.clientsDir(), "contexts.yaml"))
	if err := s.Secure(ctx, dir, d.url(rootPath)); err != nil {
		return err
	}
	keys, _ := filepath.Glob(filepath.Join(dir, "*", "*.key")) // the pattern is valid
	return d.secrets.addFiles(keys...)
}

// setUpAccess gives the principals of both sites their roles and credentials, and writes the links file.
func (d *drill) setUpAccess(ctx context.Context) error {
	d.halfLinked = append(d.halfLinked, period{from: time.Now()})
	for _, s := range []*harness.Cluster{d.east, d.west} {
		for _, p := range d.principals(s) {
			if err := s.Run(ctx, nil, append([]string{"security", "grant", p.name}, p.roles...)...); err != nil {
				return err
			}
			issue := d.issueToken
			if d.hasCertificate(s, p.name) {
				issue = d.issueCertificate
			}
			if err := issue(ctx, s, p.name); err != nil {
				return err
			}
		}
		if err := d.handOutCA(ctx, s); err != nil {
			return err
		}
	}
	d.secrets[services.ScramPassword] = "Kafka's password"
	links := harness.BothWays(table, d.kafka.SecureAddresses[0], d.east, d.west)
	if err := d.linkSecrets().addBroker(links, d.kafka.CAFile, services.ScramUser, services.ScramPassword); err != nil {
		return err
	}
	return links.Write(d.linksFile())
}

// handOutCA makes a site's operators and its peer trust its current CA.
func (d *drill) handOutCA(ctx context.Context, s *harness.Cluster) error {
	for _, p := range d.principals(s) {
		if !p.operator {
			continue
		}
		if err := s.SetContext(ctx, contextOf(s, p.name), "--token-file", d.tokenFile(s, p.name)); err != nil {
			return err
		}
	}
	return d.linkSecrets().trust(s.Name, s.CAFile())
}

// issueToken creates or replaces a principal's token. The previous one stays valid.
func (d *drill) issueToken(ctx context.Context, s *harness.Cluster, name string, flags ...string) error {
	file := d.tokenFile(s, name)
	if err := s.Run(ctx, nil, append([]string{"security", "token", "create", name, file, "--replace"}, flags...)...); err != nil {
		return err
	}
	return d.secrets.addFiles(file)
}

// issueCertificate creates or replaces a principal's client certificate.
func (d *drill) issueCertificate(ctx context.Context, s *harness.Cluster, name string, flags ...string) error {
	return d.writeCertificate(ctx, s, name, d.certificate(s, name), flags...)
}

func (d *drill) writeCertificate(ctx context.Context, s *harness.Cluster, name, base string, flags ...string) error {
	args := append([]string{"security", "cert", name, "--dir", s.SecurityDir, "--out", base, "--replace"}, flags...)
	if err := s.Run(ctx, nil, args...); err != nil {
		return err
	}
	return d.secrets.addFiles(base + ".key")
}

// restoreAccess gives the rebuilt east its grants from the backup, and makes it accept the tokens
// that its clients and its peer still hold. Its table is left for the link to refill.
func (d *drill) restoreAccess(ctx context.Context) error {
	d.halfLinked = append(d.halfLinked, period{from: time.Now()})
	if err := d.wantGrants(ctx, nil); err != nil {
		return fmt.Errorf("before the restore: %w", err)
	}
	if err := d.east.Run(ctx, nil, "restore", "cluster", "--from", d.frozen, "--missing", "--grants"); err != nil {
		return err
	}
	if err := d.wantGrants(ctx, d.grants); err != nil {
		return err
	}
	d.notef("all %d grants are back", len(d.grants))
	for _, p := range d.principals(d.east) {
		if err := d.east.Run(ctx, nil, "security", "token", "add", p.name, d.tokenFile(d.east, p.name)); err != nil {
			return err
		}
	}
	return d.handOutCA(ctx, d.east)
}

func (d *drill) wantGrants(ctx context.Context, want []access.Grant) error {
	var got []access.Grant
	if err := d.east.Run(ctx, &got, "security", "grants"); err != nil {
		return err
	}
	if !slices.Equal(got, want) {
		return fmt.Errorf("east has the grants %v, want %v", got, want)
	}
	return nil
}
