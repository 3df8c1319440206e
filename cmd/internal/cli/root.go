// Package cli assembles the pegasus command tree and applies the rules that hold for every command.
//
// Each area (table, link, backup, ...) is a package below this one. Areas share code through package
// app and do not import each other; only demo, which runs their commands, decodes their output types.
package cli

import (
	"errors"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/archive"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/backup"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/bench"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/bulkload"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/cluster"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/debug"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/demo"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/job"
	kvcmd "github.com/pegasuskv/pegasus/cmd/internal/cli/kv"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/link"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/redis"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/restore"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/router"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/security"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/server"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/table"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/witness"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// Groups of commands in the help.
const (
	groupCluster = "cluster"
	groupData    = "data"
	groupNode    = "node"
)

// New returns the application for one command line.
func New(stdin io.Reader, stdout, stderr io.Writer) *app.App {
	return app.New(Root, stdin, stdout, stderr)
}

// Root returns the command tree.
func Root(a *app.App) *cobra.Command {
	root := &cobra.Command{
		Use:   "pegasus",
		Short: "A strongly consistent, persistent key-value store",
		Long: `Pegasus is a strongly consistent, persistent key-value store. Tables are split into
hash partitions, and each partition is replicated by raft.

Commands connect to the control plane at --meta (or PEGASUS_CLIENT_META), or to that of a context.
The default is the local cluster that pegasus server --dev starts.

Exit status: 0 success, 1 failure, 2 usage error, 3 unmet precondition, 10 a check found a problem
or --wait-timeout expired, 11 a revocation is pending at the other site of a pair. New users should
start with docs/install.md.`,
		Example: `  pegasus table create users --partitions 8       # create a table
  pegasus kv set users alice name "Alice A."      # write a row: hash key alice, sort key name
  pegasus kv get users alice name
  pegasus kv shell users                          # the same, interactively
  pegasus status                                  # what is down, and what could be lost`,
		Version:                    app.Version(),
		SuggestionsMinimumDistance: 2,
		SilenceErrors:              true,
		SilenceUsage:               true,
		// Without a command the help is printed, and that is not a mistake.
		Args:              app.NoSuchCommand,
		RunE:              func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error { return a.Begin(cmd) },
	}
	root.AddGroup(
		&cobra.Group{ID: groupData, Title: "Data:"},
		&cobra.Group{ID: groupCluster, Title: "Cluster:"},
		&cobra.Group{ID: groupNode, Title: "Node and machine:"},
	)
	config.AddFlags(root.PersistentFlags(), config.DefaultClient())
	inGroup(root, groupData,
		table.Command(a), kvcmd.Command(a), redis.Command(a), router.Command(a), backup.Command(a, archive.States), restore.Command(a), archive.Command(a),
		bulkload.Command(a), bench.Command(a))
	inGroup(root, groupCluster, cluster.StatusCommand(a, link.StandbyFlags), cluster.Command(a), table.TopCommand(a), cluster.EventsCommand(a),
		cluster.NodeCommand(a), cluster.PartitionCommand(a), link.Command(a), link.SiteCommand(a, security.WriteContexts), job.Command(a),
		security.Command(a), security.ContextCommand(a), cluster.UnsafeCommand(a))
	inGroup(root, groupNode, server.Command(a), witness.Command(a), demo.Command(a), server.ConfigCommand(a), server.DoctorCommand(a), debug.Command(a), newVersionCmd(a))
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return kv.FlagError(err) })
	followOwner(root, app.OnlyOwner, "table", "backup", "restore", "archive", "bulkload", "link")
	followOwner(root, app.OrSurvivor, "status", "site", "security", "events", "job")
	followOwner(root, app.FirstSite, "node", "cluster", "partition", "unsafe")
	hideCommands(root)
	groupFlags(root)
	walk(root, func(cmd *cobra.Command) {
		makeRegular(a, cmd)
		sayWhatIsWanted(cmd)
		refuseEmptyFlags(cmd)
		expandPaths(cmd)
		foldHelp(cmd)
		completeArguments(a, cmd)
	})
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "json", "yaml"}, cobra.ShellCompDirectiveNoFileComp)) // the flag is there
	return root
}

// followOwner gives top-level commands the annotation app.FollowsOwner. Those about nodes never change their site.
func followOwner(root *cobra.Command, how string, names ...string) {
	for _, cmd := range root.Commands() {
		if slices.Contains(names, cmd.Name()) {
			annotations := map[string]string{app.FollowsOwner: how}
			maps.Copy(annotations, cmd.Annotations)
			cmd.Annotations = annotations
		}
	}
}

// sayWhatIsWanted makes every command that is called with the wrong number of arguments say which it wants, by their names.
func sayWhatIsWanted(cmd *cobra.Command) {
	check := cmd.Args
	if check == nil || cmd.HasSubCommands() {
		return
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		err := check(cmd, args)
		if _, coded := errors.AsType[*app.CodeError](err); err == nil || coded {
			return err
		}
		name := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
		wanted := strings.TrimPrefix(cmd.Use, cmd.Name())
		if wanted == "" {
			return app.Usagef("%s takes no arguments, but got %s", name, strings.Join(args, " "))
		}
		return app.Usagef("%s needs the arguments%s, but got %d", name, wanted, len(args))
	}
}

// helpColumns is the width of a command's description.
const helpColumns = 100

// foldHelp breaks the descriptions of all commands into lines of one width. Lines that begin with a space stay as they are.
func foldHelp(cmd *cobra.Command) {
	var lines []string
	open := false // the last line may be continued
	for line := range strings.Lines(cmd.Long) {
		line = strings.TrimRight(line, " \n")
		if line == "" || line[0] == ' ' {
			lines, open = append(lines, line), false
			continue
		}
		for word := range strings.FieldsSeq(line) {
			if last := len(lines) - 1; open && len(lines[last])+1+len(word) <= helpColumns {
				lines[last] += " " + word
				continue
			}
			lines, open = append(lines, word), true
		}
	}
	cmd.Long = strings.Join(lines, "\n")
}

func inGroup(root *cobra.Command, group string, verbs ...*cobra.Command) {
	for _, verb := range verbs {
		verb.GroupID = group
		root.AddCommand(verb)
	}
}

// walk visits a command and all commands below it, parents first.
func walk(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		walk(sub, visit)
	}
}
