package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// secureRows compare a secured cluster with a plain one. They share one table.
var secureRows = []row{
	{name: "secure-write64", what: "TLS and authorization: writes, 64 clients", us: systemPegasusSecure, rival: systemPegasus,
		bench: writes(64, valueBytes)},
	{name: "secure-read64", what: "TLS and authorization: reads, 64 clients", us: systemPegasusSecure, rival: systemPegasus,
		bench: bench.Options{Workload: string(bench.Read), Clients: 64, ValueBytes: valueBytes, KeySpace: readKeys}},
}

// loadPrincipal owns the token of the load on a secured cluster.
const loadPrincipal = "load"

// securityDir is a directory that pegasus security init wrote, with the token of the load added.
type securityDir string

func (d securityDir) file(names ...string) string {
	return filepath.Join(string(d), filepath.Join(names...))
}

func (d securityDir) caFile() string    { return d.file("admin", "ca.crt") }
func (d securityDir) tokenFile() string { return d.file(loadPrincipal + ".token") }

// admin returns the options of a client with the admin's certificate.
func (d securityDir) admin(metas []string) client.Options {
	cert, key := d.file("admin", "admin.crt"), d.file("admin", "admin.key")
	return client.Options{Metas: metas, TLS: client.TLSFiles(d.caFile(), cert, key)}
}

// startSecured is serve for Pegasus nodes that require TLS and enforce roles. Their configuration
// is otherwise that of the plain ones. It grants the load read and write on its table.
func (s *servers) startSecured(ctx context.Context) error {
	s.secured = securityDir(filepath.Join(s.dir, "security"))
	var plain []string
	for n, p := range s.procs {
		config := &p.args[slices.Index(p.args, "--config")+1]
		plain, *config = append(plain, *config), s.secured.file(fmt.Sprint("node", n+1), "node.yaml")
	}
	if err := s.security(ctx, nil, "init", string(s.secured), "--config", strings.Join(plain, ",")); err != nil {
		return err
	}
	if err := serve(ctx, s.procs...); err != nil {
		return err
	}
	admin := []string{"PEGASUS_CLIENT_CONFIG=" + s.secured.file("admin", "client.yaml")}
	table, _ := secureRows[0].table()
	if err := s.security(ctx, admin, "grant", loadPrincipal, "--role", "read,write", "--table", table); err != nil {
		return err
	}
	return s.security(ctx, admin, "token", "create", loadPrincipal, s.secured.tokenFile())
}

// security runs a pegasus security command with further variables, and without the user's contexts.
func (s *servers) security(ctx context.Context, env []string, args ...string) error {
	cmd := s.Command(ctx, append([]string{"security"}, args...)...)
	cmd.Env = slices.Concat(os.Environ(), env, []string{"PEGASUS_CLIENT_CONTEXTS_FILE=" + s.secured.file("contexts.yaml")})
	_, err := harness.Output(cmd)
	return err
}
