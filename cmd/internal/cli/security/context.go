package security

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/yamltext"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// ContextCommand returns `pegasus context`.
func ContextCommand(a *app.App) *cobra.Command {
	cmd := app.Group("context", "Name clusters, with their addresses and your credentials",
		newContextSetCmd(a), newContextUseCmd(a), newContextListCmd(a), newContextRemoveCmd(a))
	// These commands repair contexts, so they must run when the selected one is broken.
	cmd.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error { return a.BeginWithoutContext(cmd) }
	return cmd
}

// saveContexts writes a.Contexts.
func saveContexts(a *app.App, dryRun bool, what string) error {
	path := a.Client.ContextsPath()
	if path == "" {
		return app.Preconditionf("there is no configuration directory: set HOME or PEGASUS_CLIENT_CONTEXTS_FILE")
	}
	for _, name := range []string{config.EnvName("client.meta"), config.EnvName("client.context"), config.EnvClientFile} {
		if os.Getenv(name) != "" && a.Contexts.Current != "" {
			fmt.Fprintf(a.Stderr, "pegasus: %s is set, and takes precedence over the current context\n", name)
		}
	}
	if err := checkWrite(output{path: path}); err != nil {
		return err
	}
	return a.Change(dryRun, what+" in "+path, func() error { return WriteContexts(a) })
}

// WriteContexts replaces the file of contexts by a.Contexts.
func WriteContexts(a *app.App) error {
	data, err := yamltext.Marshal(a.Contexts)
	if err != nil {
		return err
	}
	if err := write(output{a.Client.ContextsPath(), data, private}); err != nil {
		return err
	}
	return a.Contexts.Saved(a.Client.ContextsPath())
}

func newContextSetCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Create or replace a context", Args: cobra.ExactArgs(1),
		Long: `Store the addresses of --meta and the names of credential files under NAME, replacing
all of an earlier context of that name. Select it with --context NAME or pegasus context use.

If --meta has an address that a member advertises, commands keep the context's addresses current
when members are added and removed.

Commands that reach both ends of a link use the context that has the other cluster's name or one of
its addresses. One cluster's credentials are never sent to another.

--sites combines the contexts of linked clusters. With it, kv, bench, redis and router follow each
table's writable site. If the sites are a pair, commands about tables, access, backups and links
address the owner of its catalog. All others address the first site. With --token-file, that token
is presented to every site, in place of the identities in their contexts.`,
		Example: `  pegasus context set east --meta 10.0.0.1:34601 --ca ca.crt --cert admin.crt --key admin.key --use
  pegasus context set west --meta 10.1.0.1:34601 --ca west-ca.crt --token-file west.token
  pegasus context set shop --sites east,west`,
	}
	var c config.Context
	flags := cmd.Flags()
	flags.StringVar(&c.CAFile, "ca", "", "`FILE` with the CA of the cluster's nodes")
	flags.StringVar(&c.CertFile, "cert", "", "`FILE` with your client certificate")
	flags.StringVar(&c.KeyFile, "key", "", "`FILE` with its key")
	flags.StringVar(&c.TokenFile, "token-file", "", "`FILE` with your token, in place of a certificate")
	flags.StringVar(&c.ServerName, "server-name", "", "`NAME` that all nodes' certificates have (default: the address that is dialled)")
	flags.BoolVar(&c.TLS, "tls", false, "use TLS even if no file is given, with the system's CAs")
	flags.StringSliceVar(&c.Sites, "sites", nil, "`CONTEXT,...` of linked clusters, the preferred one first, in place of --meta")
	use := flags.Bool("use", false, "also make it the current context")
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		switch {
		case len(c.Sites) > 0 && (cmd.Flag("meta").Changed || c.TLS || c.CAFile+c.CertFile+c.KeyFile+c.ServerName != ""):
			return app.Usagef("--sites excludes --meta and credentials other than --token-file: each site has its own context")
		case len(c.Sites) == 0 && !cmd.Flag("meta").Changed:
			return app.Usagef("--meta is missing: give the addresses of the cluster's control plane")
		case args[0] == "":
			return app.Usagef("the context's NAME is empty")
		case c.TokenFile != "" && c.CertFile != "":
			return app.Usagef("--token-file excludes --cert: a context has one identity")
		case access.LooksLikeToken(c.TokenFile):
			return app.Usagef("--token-file: give the file that holds the token, not the token")
		}
		if len(c.Sites) == 0 {
			c.Meta = a.Client.Meta
		}
		for _, file := range []*string{&c.CAFile, &c.CertFile, &c.KeyFile, &c.TokenFile} {
			if *file != "" && err == nil {
				*file, err = filepath.Abs(*file)
			}
		}
		if err = cmp.Or(err, app.CheckCredentials(a.Client.With(c))); err != nil {
			return err
		}
		a.Contexts.Contexts[args[0]] = c
		if *use {
			a.Contexts.Current = args[0]
		}
		if _, err := a.Contexts.Named(args[0]); err != nil {
			return app.Preconditionf("%v", err)
		}
		return saveContexts(a, *dryRun, "set context "+args[0])
	}
	return cmd
}

func newContextUseCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use: "use NAME", Short: "Select the context of commands that name no cluster", Args: cobra.ExactArgs(1),
		Example: "  pegasus context use east",
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if _, err := a.Contexts.Named(args[0]); err != nil {
			return app.Preconditionf("%v", err)
		}
		a.Contexts.Current = args[0]
		return saveContexts(a, *dryRun, "select context "+args[0])
	}
	return cmd
}

func newContextRemoveCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use: "rm NAME", Short: "Remove a context, but not the files that it names", Args: cobra.ExactArgs(1),
		Example: "  pegasus context rm east",
	}
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if a.Contexts.Current == args[0] {
			a.Contexts.Current = ""
		} else if _, err := a.Contexts.Named(args[0]); err != nil && a.Contexts.Contexts[args[0]].Sites == nil {
			return app.Preconditionf("%v", err)
		}
		delete(a.Contexts.Contexts, args[0])
		return saveContexts(a, *dryRun, "remove context "+args[0])
	}
	return cmd
}

type contextRow struct {
	Name    string `json:"name"`
	Current bool   `json:"current"`
	config.Context
}

type contextList []contextRow

func (list contextList) Table() render.Table {
	t := render.Table{Columns: []string{"NAME", "CURRENT", "META", "CREDENTIAL"}, Empty: "no contexts"}
	for _, c := range list {
		current := ""
		if c.Current {
			current = "yes"
		}
		if len(c.Sites) > 0 {
			t.Rows = append(t.Rows, []string{c.Name, current, "sites " + strings.Join(c.Sites, ","), cmp.Or(c.TokenFile, "of each site")})
			continue
		}
		t.Rows = append(t.Rows, []string{c.Name, current, strings.Join(c.Meta, ","), cmp.Or(c.TokenFile, c.CertFile, "none")})
	}
	return t
}

func newContextListCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List contexts", Args: cobra.NoArgs, Example: "  pegasus context ls",
		RunE: func(*cobra.Command, []string) error {
			list := contextList{}
			for _, name := range a.Contexts.Names() {
				list = append(list, contextRow{name, name == a.Contexts.Current, a.Contexts.Contexts[name]})
			}
			return a.Out.Print(list)
		},
	}
}
