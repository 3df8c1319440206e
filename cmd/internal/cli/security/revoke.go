package security

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

func newRevokeCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use: "revoke PRINCIPAL", Short: "Take roles, all access or a certificate from a principal", Args: cobra.ExactArgs(1),
		Long: `Take roles from a principal, also on its open connections. Name them as they were granted, or use
--all, which also revokes its tokens and removes it from the allowed_users of every table.

A certificate works again once its name gets a role. To end a stolen one for good, revoke it with
--certificate or --serial. That cannot be undone, and leaves the principal's roles as they are.

In a pair, the command waits up to 10s for the other site, and exits with status 11 if the revocation
is still pending there. Other linked clusters have their own grants: the command warns of each at which
the access remains, or which it cannot ask with your contexts.`,
		Example: `  pegasus security revoke shop --role write --table carts
  pegasus security revoke mallory --all
  pegasus security revoke alice --certificate stolen.crt`,
	}
	f, dryRun := addGrantFlags(cmd), app.DryRunFlag(cmd)
	all := cmd.Flags().Bool("all", false, "end all access of the principal")
	serials := cmd.Flags().StringSlice("serial", nil, "revoke the client certificates with these `SERIAL,...` numbers, in hex")
	files := cmd.Flags().StringArray("certificate", nil, "revoke the client certificate in this `FILE`")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		name, some := args[0], len(f.roles)+len(f.tables) > 0 || f.cluster != ""
		if *all && some {
			return app.Usagef("--all excludes --role, --table and --cluster")
		} else if err := access.CheckPrincipal(name); err != nil {
			return app.Usagef("%v", err)
		}
		var change access.Change
		if change.RevokeCertificates, err = certificatesOf(name, *serials, *files); err != nil {
			return err
		}
		if some || !*all && len(change.RevokeCertificates) == 0 {
			if change.Revoke, err = f.grants(name); err != nil {
				return err
			}
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			held, err := readAccess(ctx, c, name)
			if err != nil {
				return err
			}
			var pair *admin.Pair
			if *all { // the change depends on it
				if pair, err = admin.PairOf(ctx, c); err != nil {
					return fmt.Errorf("nothing was revoked, because it is unknown whether the cluster is in a pair: repeat the command: %w", err)
				}
			}
			what, err := held.revoke(&change, *all, pair)
			if err != nil {
				return err
			}
			revoke := func() error {
				return a.Request(ctx, c, *dryRun, what, func(ctx context.Context) error { return a.ChangePolicy(ctx, c, change) })
			}
			if err = revokeAndCompare(ctx, a, c, name, *dryRun, revoke, remainderOf(name, &change, *all)); failed(err) {
				return err
			}
			for _, warning := range held.remains(&change, *all, len(*serials) > 0) {
				fmt.Fprintln(a.Stderr, "warning:", warning)
			}
			return err
		})
	}
	return cmd
}

func certificatesOf(name string, serials, files []string) (list []access.Certificate, _ error) {
	for _, text := range serials {
		serial, err := access.ParseSerial(text)
		if err != nil {
			return nil, app.Usagef("--serial: %v", err)
		}
		list = append(list, access.Certificate{Serial: serial, Principal: name})
	}
	for _, file := range files {
		certs, err := pki.Certificates(file)
		switch {
		case err != nil:
			return nil, app.Preconditionf("--certificate: %v", err)
		case pki.Kind(certs[0]) != "client":
			return nil, app.Preconditionf("%s is a %s certificate, and only those of clients can be revoked: "+
				"replace the CA of nodes or clients, as docs/security.md describes", file, pki.Kind(certs[0]))
		case certs[0].Subject.CommonName != name:
			return nil, app.Preconditionf("nothing was revoked: the certificate in %s is that of %s, not of %s", file, quote.Printable(certs[0].Subject.CommonName), name)
		}
		list = append(list, access.Certificate{Serial: access.Serial(certs[0].SerialNumber), Principal: name})
	}
	return list, nil
}

// revoke completes a change, and describes it. What does not exist is an error: a typo must not look
// like a revocation. But the other site of a pair may have grants that this one has not heard of.
func (h *heldAccess) revoke(change *access.Change, all bool, pair *admin.Pair) (what string, _ error) {
	for _, g := range change.Revoke {
		if !slices.Contains(h.Grants, g) {
			return "", app.Preconditionf("there is no grant of %s, so nothing was revoked: see pegasus security access %s. "+
				"In a pair, --all also ends the grants that only the other site knows", g, h.Principal)
		}
	}
	if all {
		if len(h.AdminOnNodes) > 0 {
			return "", app.Preconditionf("nothing was revoked: a certificate with the name %s is an admin by security.admins on nodes %v. "+
				"Remove it there first, and send SIGHUP", h.Principal, h.AdminOnNodes)
		}
		change.Revoke, change.RevokeTokens = h.Grants, h.Tokens
		if pair != nil {
			change.RevokePrincipals = []string{h.Principal}
		}
		if len(h.ListedIn) > 0 || pair != nil {
			change.Unlist = h.listedAs
		}
		if len(h.ListedIn)+len(h.Grants)+len(h.Tokens)+len(change.RevokeCertificates) == 0 && (pair == nil || pair.InStep) {
			if len(h.Overlapping) > 0 {
				return "", app.Preconditionf("%s has no grant of its own, and keeps access through the grant of %s", h.Principal, h.Overlapping[0])
			}
			return "", app.Preconditionf("%s has no grants and no tokens, and no table lists it: see pegasus security access %[1]s", h.Principal)
		}
	}
	var parts []string
	if len(change.Revoke) > 0 || all {
		parts = append(parts, units.Plural(len(change.Revoke), "grant"), units.Plural(len(change.RevokeTokens), "token"))
	}
	for _, cert := range change.RevokeCertificates {
		parts = append(parts, "certificate "+cert.Serial)
	}
	what = fmt.Sprintf("revoke %s of %s", strings.Join(parts, " and "), h.Principal)
	if all && len(h.ListedIn) > 0 {
		what += fmt.Sprintf(", and remove %s from the allowed_users of %s", strings.Join(h.listedAs, " and "), strings.Join(h.ListedIn, ", "))
	}
	return what, nil
}

// remains says which access a change leaves, although its author may think otherwise.
func (h *heldAccess) remains(change *access.Change, all, bySerial bool) []string {
	warnings, certificates := slices.Clone(h.Warnings), len(change.RevokeCertificates) > 0
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	if all && !certificates && !access.IsNetwork(h.Principal) {
		warn("certificates with the name %s work again once it gets a role: if one was stolen, also run pegasus security revoke %[1]s --serial SERIAL", h.Principal)
	}
	if bySerial {
		warn("the cluster cannot tell whether a serial number is right: --certificate FILE reads it from the certificate")
	}
	if certificates && len(h.AdminOnNodes) > 0 {
		warn("nodes %v accept the revoked certificate after a restart until they reach the control plane: replace %s in their security.admins",
			h.AdminOnNodes, h.Principal)
	}
	for _, kept := range slices.Concat(h.Grants, h.Overlapping) {
		if !slices.Contains(change.Revoke, kept) && (all || slices.ContainsFunc(change.Revoke, func(g access.Grant) bool { return replaces(kept, g) })) {
			warn("%s keeps access through the grant of %s", h.Principal, kept)
		}
	}
	for _, table := range h.ListedIn {
		if !all && slices.ContainsFunc(change.Revoke, func(g access.Grant) bool { return g.Role != access.Backup && g.Covers(table) }) {
			warn("%s can still read and write table %s, whose %s lists it: edit that env, or use --all", h.Principal, table, access.AllowedUsersEnv)
		}
	}
	return warnings
}

// replaces reports whether kept allows some of what a revoked grant did.
func replaces(kept, revoked access.Grant) bool {
	tables := kept.Table == revoked.Table || kept.Covers(revoked.Table) || revoked.Covers(kept.Table)
	return kept.Role == access.Admin || kept.Role == revoked.Role && kept.Cluster == revoked.Cluster && tables
}
