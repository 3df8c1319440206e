package twosites

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/basics/yamltext"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// Application may read and write all tables of a pair. Its token is created only at the first site.
const Application = "application"

// LocalPrefix begins the names of the tables that a pair leaves out.
const LocalPrefix = "local_"

// SecurityDir is what pegasus security init has written for a site.
func (s *Sites) SecurityDir(site int) string { return filepath.Join(s.Clusters[site].Dir, "secure") }

// CAFile is that of all clients. It has the CAs of both sites' nodes, so that they can follow a redirect.
func (s *Sites) CAFile() string { return filepath.Join(s.Dir, "ca.crt") }

// TokenFile is where a principal's token belongs.
func (s *Sites) TokenFile(principal string) string { return filepath.Join(s.Dir, principal+".token") }

// AsAdmin says how a site's own admin reaches it.
func (s *Sites) AsAdmin(site int) direct.Options {
	opts := direct.Options{Metas: s.Cluster(site).Metas(), Secured: s.Paired}
	if s.Paired {
		own := filepath.Join(s.SecurityDir(site), "admin", "admin")
		opts.TLS = links.TLS{CAFile: s.CAFile(), CertFile: own + ".crt", KeyFile: own + ".key"}
	}
	return opts
}

// As says how the owner of a TokenFile reaches a site. Without Paired it presents nothing.
func (s *Sites) As(principal string, site int) direct.Options {
	return direct.Options{Metas: s.Cluster(site).Metas(), Secured: s.Paired, TLS: links.TLS{CAFile: s.CAFile()}, Token: client.TokenFile(s.TokenFile(principal))}
}

// Admit gives a principal roles on all tables, and a token.
func (s *Sites) Admit(ctx context.Context, site int, principal, roles string) error {
	return cmp.Or(s.Run(ctx, site, nil, "security", "grant", principal, "--role", roles, "--table", "*"),
		s.Run(ctx, site, nil, "security", "token", "create", principal, s.TokenFile(principal)))
}

func (s *Sites) launchSecured(ctx context.Context, site int) error {
	c := s.Clusters[site]
	c.Members = c.Nodes[:min(s.Nodes, 3)]
	storage := "file://" + filepath.Dir(s.Dir) // which has a test's other temporary directories
	if err := c.Secure(ctx, s.SecurityDir(site), storage); err != nil {
		return err
	}
	c.Context = "" // commands find the context by its addresses
	own := s.AsAdmin(site).TLS
	return cmp.Or(c.Launch(s.Nodes), AppendCA(s.CAFile(), c.CAFile()),
		s.Run(ctx, site, nil, "context", "set", c.Name, "--ca", own.CAFile, "--cert", own.CertFile, "--key", own.KeyFile))
}

// AppendCA adds the content of a file to a bundle, which may be in use, or not exist.
func AppendCA(bundle, file string) error {
	before, _ := os.ReadFile(bundle)
	added, err := os.ReadFile(file)
	if err = cmp.Or(err, os.WriteFile(bundle+".new", append(before, added...), 0o644)); err != nil {
		return err
	}
	return os.Rename(bundle+".new", bundle)
}

// pair pairs the sites at their own addresses. Apply then puts the proxies between them.
func (s *Sites) pair(ctx context.Context) (err error) {
	if !s.Paired {
		return nil
	}
	if err := s.Admit(ctx, 0, Application, "read,write"); err != nil {
		return err
	}
	if _, err := harness.Output(s.Command(ctx, "site", "pair", Names[0], Names[1], "--kafka", s.Broker, "--set", "kafka.at=third-site",
		"--witness", filepath.Join(s.WitnessDir(), "join"), "--exclude", LocalPrefix+"*", "--yes")); err != nil {
		return err
	}
	s.pairFile, err = harness.Output(s.Command(ctx, "site", "pair", Names[0], Names[1], "--print"))
	return err
}

// writePairAt writes the pair's file with LinkKeys, and the addresses of a site's proxies.
func (s *Sites) writePairAt(site int, path string) error {
	var file map[string][]map[string]any
	if err := decodeYAML(s.pairFile, &file); err != nil {
		return err
	}
	if err := decodeYAML([]byte("{"+s.LinkKeys+"}"), &file["pairs"][0]); err != nil {
		return err
	}
	proxied := s.linksAt(site)
	file["kafka"][0]["brokers"], file["witnesses"][0]["address"] = []string{proxied.Kafka.Broker}, proxied.Witness
	for _, c := range file["clusters"] {
		if c["name"] == Names[1-site] {
			c["meta"] = proxied.Clusters[1-site].Metas
		}
	}
	text, err := json.Marshal(file)
	return cmp.Or(err, os.WriteFile(path, text, 0o644))
}

func decodeYAML(text []byte, into any) error {
	raw, err := yamltext.ToJSON(text)
	return cmp.Or(err, json.Unmarshal(raw, into))
}
