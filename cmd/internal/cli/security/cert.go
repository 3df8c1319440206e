package security

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/security/access"
	"github.com/pegasuskv/pegasus/internal/security/pki"
)

// The layout of the directory that init writes.
const (
	authoritiesDir = "ca"
	nodeCA         = "ca"
	clientCA       = "client-ca"
)

const (
	defaultValidity   = 365 * 24 * time.Hour
	authorityValidity = 10 * defaultValidity
)

func newCertCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use: "cert NAME", Short: "Issue or renew a client or node certificate", Args: cobra.ExactArgs(1),
		Long: `Issue a certificate from the CAs that pegasus security init wrote. It needs no running
cluster. A client's certificate has NAME as its principal, and no roles until it is granted some.

With --hosts it is a node's certificate, which gives full control of the cluster. List every name and
address of the node's listeners. Nodes and clients load replaced files without a restart.`,
		Example: `  pegasus security cert alice --dir secure
  pegasus security cert node4 --dir secure --hosts db4.example.com,10.0.0.4
  pegasus security cert node1 --dir secure --hosts 10.0.0.1 --out secure/node1/node --replace`,
	}
	dir := cmd.Flags().String("dir", "", "`DIRECTORY` that pegasus security init wrote")
	hosts := cmd.Flags().StringSlice("hosts", nil, "`HOST,...` of a node (default: issue a client certificate)")
	out := cmd.Flags().String("out", "", "write `PATH`.crt and PATH.key (default: NAME)")
	valid := cmd.Flags().Duration("valid", defaultValidity, "how long the certificate is valid")
	replace := cmd.Flags().Bool("replace", false, "replace the files if they exist")
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		name, base := args[0], cmp.Or(*out, args[0])
		if err := access.CheckPrincipal(name); err != nil {
			return app.Usagef("%v", err)
		} else if access.IsNetwork(name) || *out == "" && strings.Contains(name, "/") {
			return app.Usagef("%q cannot name the certificate's files, or is a network: choose another NAME, or give --out", name)
		} else if *dir == "" {
			return app.Usagef("--dir is missing: give the directory that pegasus security init wrote")
		}
		authority, kind, request := clientCA, "client", clientRequest(name, *valid)
		if len(*hosts) > 0 {
			authority, kind, request = nodeCA, "node", nodeRequest(a, name, *hosts, *valid)
		}
		from := filepath.Join(*dir, authoritiesDir, authority)
		ca, err := pki.LoadAuthority(from+".crt", from+".key")
		if _, lacks := os.Stat(filepath.Join(*dir, authoritiesDir, clientCA+".crt")); errors.Is(err, fs.ErrNotExist) && kind == "node" && lacks == nil {
			return app.Preconditionf("--dir %s has no CA of nodes, because they had certificates before: use the CA that issued those", *dir)
		} else if err != nil {
			return app.Preconditionf("--dir: %v", err)
		}
		pair, err := ca.Issue(request)
		if err != nil {
			return app.Usagef("%v", err)
		}
		if err := refuseExisting(*replace, base+".crt", base+".key"); err != nil {
			return err
		}
		if old, err := pki.Certificates(base + ".crt"); err == nil && pki.Kind(old[0]) != kind {
			return app.Preconditionf("%s.crt is a %s certificate, and would be replaced by a %s certificate: correct --out, "+
				"and give --hosts only for a node", base, pki.Kind(old[0]), kind)
		}
		what := fmt.Sprintf("write the %s certificate of %s to %s.crt, and its key to %[3]s.key", kind, name, base)
		return a.Change(*dryRun, what, func() error { return write(pairAt(base, pair)...) })
	}
	return cmd
}

func clientRequest(name string, valid time.Duration) pki.Request {
	return pki.Request{CommonName: name, Client: true, Validity: valid}
}

// nodeRequest adds the IPv4 addresses of names, because clients are routed to data nodes by address.
func nodeRequest(a *app.App, name string, hosts []string, valid time.Duration) pki.Request {
	all := slices.Clone(hosts)
	for _, host := range hosts {
		ips, err := net.LookupIP(host)
		if err != nil {
			fmt.Fprintf(a.Stderr, "pegasus: %s does not resolve here, so the certificate of %s lacks its IP address, which clients "+
				"verify: issue it again with pegasus security cert --hosts NAME,ADDRESS, unless this is the nodes' tls.server_name\n", host, name)
		}
		for _, ip := range ips {
			if ip.To4() != nil {
				all = append(all, ip.String())
			}
		}
	}
	slices.Sort(all)
	return pki.Request{CommonName: name, Hosts: slices.Compact(all), Server: true, Client: true, Validity: valid}
}
