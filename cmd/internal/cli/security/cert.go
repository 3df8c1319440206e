package security

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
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
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
)

// The layout of the directory that init writes.
const (
	authoritiesDir = "ca"
	nodeCA         = "ca"
	clientCA       = "client-ca"
	issuedDir      = "issued" // below authoritiesDir: a copy of each client certificate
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
A copy stays in DIRECTORY/ca/issued, so that it can be revoked later.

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
		authority := clientCA
		kind := "client"
		request := clientRequest(name, *valid)
		if len(*hosts) > 0 {
			authority = nodeCA
			kind = "node"
			request = nodeRequest(a, name, *hosts, *valid)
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
		block, _ := pem.Decode(pair.Cert)
		issued, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return err
		}
		what := fmt.Sprintf("write the %s certificate of %s to %s.crt, and its key to %[3]s.key", kind, name, base)
		if err := checkWrite(pairAt(base, pair)...); err != nil {
			return err
		}
		if kind != "client" || *dryRun {
			return a.Change(*dryRun, what, func() error { return write(pairAt(base, pair)...) })
		}
		serial, copies := access.Serial(issued.SerialNumber), filepath.Join(*dir, authoritiesDir, issuedDir)
		earlier := validSerials(name, copies, base+".crt")
		return a.Change(false, what+", with serial number "+serial, func() error {
			if err := write(pairAt(base, pair)...); err != nil {
				return err
			}
			if err := write(output{filepath.Join(copies, serial+".crt"), pair.Cert, shared}); err != nil {
				fmt.Fprintf(a.Stderr, "warning: note the serial number, which a revocation needs: %v\n", err)
			}
			if len(earlier) > 0 {
				fmt.Fprintf(a.Stderr, "warning: the earlier certificates of %s stay valid until they expire, or you run: "+
					"pegasus security revoke %s --serial %s\n", name, quote.Word(name), strings.Join(earlier, ","))
			}
			return nil
		})
	}
	return cmd
}

// validSerials lists the unexpired certificates of a name, among the copies and the file to be replaced.
func validSerials(name, copies, replaced string) (serials []string) {
	files := []string{replaced}
	entries, _ := os.ReadDir(copies) // earlier releases kept none
	for _, entry := range entries {
		files = append(files, filepath.Join(copies, entry.Name()))
	}
	for _, file := range files {
		if certs, err := pki.Certificates(file); err == nil && certs[0].Subject.CommonName == name && time.Now().Before(certs[0].NotAfter) {
			serials = append(serials, access.Serial(certs[0].SerialNumber))
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(serials)))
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
