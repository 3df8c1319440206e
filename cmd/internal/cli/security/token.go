package security

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

func newTokenCmd(a *app.App) *cobra.Command {
	return app.Group("token", "Create, list and revoke tokens",
		newTokenCreateCmd(a), newTokenAddCmd(a), newTokenListCmd(a), newTokenRevokeCmd(a))
}

// tokenRow is a token as it is listed.
type tokenRow struct {
	ID        string    `json:"id"`
	Principal string    `json:"principal"`
	Created   time.Time `json:"created"`
	Expires   time.Time `json:"expires,omitzero"`
}

func rowOf(t access.Token) tokenRow {
	row := tokenRow{ID: t.ID(), Principal: t.Principal, Created: time.Unix(t.CreatedUnix, 0).UTC()}
	if t.ExpiresUnix != 0 {
		row.Expires = time.Unix(t.ExpiresUnix, 0).UTC()
	}
	return row
}

type tokenList []tokenRow

func (list tokenList) Table() render.Table {
	t := render.Table{Columns: []string{"ID", "PRINCIPAL", "CREATED", "EXPIRES"}, Empty: "no tokens"}
	for _, row := range list {
		expires := "never"
		if !row.Expires.IsZero() {
			expires = app.Stamp(row.Expires)
		}
		t.Rows = append(t.Rows, []string{row.ID, row.Principal, app.Stamp(row.Created), expires})
	}
	return t
}

// Table prints a new token.
func (row tokenRow) Table() render.Table { return tokenList{row}.Table() }

// register adds a secret's hash to the cluster, and prints the token after then has succeeded.
type register func(cmd *cobra.Command, principal, secret string, then func() error) error

func addTokenFlags(a *app.App, cmd *cobra.Command) register {
	valid := cmd.Flags().Duration("valid", 0, "how long the token is accepted, such as 90d (default: until it is revoked)")
	dryRun := app.DryRunFlag(cmd)
	return func(cmd *cobra.Command, principal, secret string, then func() error) error {
		t := access.Token{SHA256: access.Hash(secret), Principal: principal, CreatedUnix: time.Now().Unix()}
		if *valid != 0 {
			t.ExpiresUnix = time.Now().Add(*valid).Unix()
		}
		change := access.Change{AddTokens: []access.Token{t}}
		if _, err := (access.Policy{}).Apply(change); err != nil {
			return app.Usagef("%v", err)
		} else if *valid != 0 && *valid < time.Second {
			return app.Usagef("--valid %v: want at least 1s", *valid)
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			if before, err := c.Policy(ctx); err == nil && slices.Contains(before.RevokedTokens, t.ID()) { // the change reports any error
				fmt.Fprintf(a.Stderr, "pegasus: token %s was revoked, and this makes it valid again: if it has leaked, revoke it and create another\n", t.ID())
			}
			if *dryRun {
				return a.Request(ctx, c, true, "add a token of "+principal, func(ctx context.Context) error { return a.ChangePolicy(ctx, c, change) })
			}
			if err := a.ChangePolicy(ctx, c, change); err != nil {
				return err
			}
			if err := then(); err != nil {
				return fmt.Errorf("%w: run pegasus security token revoke %s, and try again", err, t.ID())
			}
			policy, err := c.Policy(ctx)
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(policy.Grants, func(g access.Grant) bool { return g.Principal == principal }) {
				fmt.Fprintf(a.Stderr, "pegasus: %s has no grants yet: see pegasus security grant\n", principal)
			}
			if i := slices.IndexFunc(policy.Tokens, func(o access.Token) bool { return o.ID() == t.ID() }); i >= 0 {
				t = policy.Tokens[i] // one that the cluster had already is unchanged
			}
			return a.Out.Print(rowOf(t))
		})
	}
}

func newTokenCreateCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use: "create PRINCIPAL FILE", Short: "Create a token and write it to a file", Args: cobra.ExactArgs(2),
		Long: `Create a token and write it to a file that only you can read. The cluster stores only
its hash, so it cannot be shown again. It has the roles that its principal is granted.

To rotate a token, create the next one with --replace, and then revoke the previous one. The file
changes atomically once the nodes accept the new token, and clients switch to it without errors.`,
		Example: `  pegasus security token create shop shop.token
  pegasus security token create shop shop.token --replace --valid 90d`,
	}
	replace := cmd.Flags().Bool("replace", false, "replace the file if it exists; its token stays valid until it is revoked")
	add := addTokenFlags(a, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		secret := access.NewSecret()
		if err := refuseExisting(*replace, args[1]); err != nil {
			return err
		} else if old, _ := os.ReadFile(args[1]); len(strings.Fields(string(old))) > 1 || bytes.ContainsAny(old, ",{\x00") {
			return app.Preconditionf("%s holds something other than a token, and is not replaced: choose another name", args[1])
		}
		staged, err := stage(args[1], []byte(secret+"\n"), private)
		if err != nil {
			return err
		}
		defer os.Remove(staged)
		return add(cmd, args[0], secret, func() error { return os.Rename(staged, args[1]) })
	}
	return cmd
}

func newTokenAddCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use: "add PRINCIPAL FILE", Short: "Accept an existing token at this cluster too", Args: cobra.ExactArgs(2),
		Long: `Accept a token that pegasus security token create wrote for another cluster. Clients
need that at the other end of a link before a switchover, and at a cluster restored from a backup.
Each cluster keeps its own expiry and revocation of it, so repeat --valid.`,
		Example: "  pegasus security token add shop shop.token --context west",
	}
	add := addTokenFlags(a, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if access.LooksLikeToken(args[1]) {
			return app.Usagef("give the file that holds the token, not the token: command lines are visible to other users")
		}
		secret, err := client.TokenFile(args[1])()
		if err != nil {
			return app.Preconditionf("%v", err)
		}
		if !access.IsSecret(secret) {
			return app.Preconditionf("%s does not hold a token from pegasus security token create", args[1])
		}
		return add(cmd, args[0], secret, func() error { return nil })
	}
	return cmd
}

func newTokenListCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List tokens, without their secrets", Args: cobra.NoArgs,
		Example: "  pegasus security token ls",
		RunE: a.Show(func(ctx context.Context, c app.Cluster, _ []string) (render.Tabler, error) {
			policy, err := c.Policy(ctx)
			list := tokenList{}
			for _, t := range policy.Tokens {
				list = append(list, rowOf(t))
			}
			return list, err
		}),
	}
}

func newTokenRevokeCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use: "revoke ID", Short: "Revoke a token, also on open connections", Args: cobra.ExactArgs(1),
		Example: "  pegasus security token revoke 3f9a1c07be52",
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id := args[0]
		if access.LooksLikeToken(id) { // a leaked token is often all that one has
			id = access.Token{SHA256: access.Hash(id)}.ID()
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			policy, err := c.Policy(ctx)
			if err != nil {
				return err
			}
			i := slices.IndexFunc(policy.Tokens, func(t access.Token) bool { return t.ID() == id })
			if i < 0 {
				return app.Preconditionf("there is no token with the id %q: see pegasus security token ls", id)
			}
			owner := policy.Tokens[i].Principal
			return revokeAndCompare(ctx, a, c, owner, *dryRun, func() error {
				return a.Request(ctx, c, *dryRun, fmt.Sprintf("revoke token %s of %s", id, owner), func(ctx context.Context) error {
					return a.ChangePolicy(ctx, c, access.Change{RevokeTokens: []string{id}})
				})
			}, tokenRemainder(id))
		})
	}
	return cmd
}
