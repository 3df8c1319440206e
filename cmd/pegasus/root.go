package main

import (
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/config"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
)

// Groups of verbs in the help.
const (
	groupCluster = "cluster"
	groupData    = "data"
	groupNode    = "node"
)

// newApp returns the application for one command line.
func newApp(stdin io.Reader, stdout, stderr io.Writer) *app {
	return makeApp(newRootCmd, stdin, stdout, stderr)
}

// newRootCmd returns the command tree.
func newRootCmd(a *app) *cobra.Command {
	root := &cobra.Command{
		Use:   "pegasus",
		Short: "A strongly consistent, persistent key-value store",
		Long: `Pegasus is a strongly consistent, persistent key-value store: tables of hash partitions, each partition a raft group.

Verbs that talk to a cluster ask the control plane at --meta (or PEGASUS_CLIENT_META); the default is the cluster of
make cluster-up. They end with 0 when it worked, 1 when it failed, 2 when they were called wrongly, 3 when a
precondition does not hold, 10 when they found something unhealthy.`,
		Example: `  pegasus table create users --partitions 8       # a table
  pegasus kv set users alice name "Alice A."      # a row: hash key alice, sort key name
  pegasus kv get users alice name
  pegasus kv shell users                          # the same, interactively
  pegasus cluster health                          # is everything well?`,
		Version:                    version(),
		SuggestionsMinimumDistance: 2,
		SilenceErrors:              true,
		SilenceUsage:               true,
		// Without a verb the help is printed, and that is not a mistake.
		Args:              noSuchVerb,
		RunE:              func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error { return a.begin(cmd) },
	}
	root.AddGroup(
		&cobra.Group{ID: groupData, Title: "Data:"},
		&cobra.Group{ID: groupCluster, Title: "Cluster:"},
		&cobra.Group{ID: groupNode, Title: "Node and machine:"},
	)
	config.AddFlags(root.PersistentFlags(), config.DefaultClient())
	inGroup(root, groupData,
		newTableCmd(a), newKVCmd(a), newBackupCmd(a), newRestoreCmd(a), newArchiveCmd(a), newBulkloadCmd(a), newBenchCmd(a))
	inGroup(root, groupCluster, newClusterCmd(a), newNodeCmd(a), newPartitionCmd(a), newLinkCmd(a), newJobCmd(a), newUnsafeCmd(a))
	inGroup(root, groupNode, newServerCmd(a), newDemoCmd(a), newConfigCmd(a), newDoctorCmd(a), newDebugCmd(a), newVersionCmd(a))
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return kv.FlagError(err) })
	sayWhatIsWanted(root)
	refuseEmptyFlags(root)
	foldHelp(root)
	a.completeArguments(root)
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "json", "yaml"}, cobra.ShellCompDirectiveNoFileComp)) // the flag is there
	return root
}

// sayWhatIsWanted makes every verb that is called with the wrong number of arguments say which it wants, by their names.
func sayWhatIsWanted(cmd *cobra.Command) {
	for _, verb := range cmd.Commands() {
		sayWhatIsWanted(verb)
	}
	check := cmd.Args
	if check == nil || cmd.HasSubCommands() {
		return
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		err := check(cmd, args)
		var coded *codeError
		if err == nil || errors.As(err, &coded) {
			return err
		}
		name := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
		wanted := strings.TrimPrefix(cmd.Use, cmd.Name())
		if wanted == "" {
			return usagef("%s takes no arguments, and got %s", name, strings.Join(args, " "))
		}
		return usagef("%s wants%s, and got %d of them", name, wanted, len(args))
	}
}

// helpColumns is the width of a verb's description.
const helpColumns = 118

// foldHelp breaks the descriptions of all verbs into lines of one width. Lines that begin with a space stay as they are.
func foldHelp(cmd *cobra.Command) {
	for _, verb := range cmd.Commands() {
		foldHelp(verb)
	}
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

// family is a verb that only holds others: called alone it prints its help, called with an unknown one it says so.
func family(use, short string, verbs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:                        use,
		Short:                      short,
		SuggestionsMinimumDistance: 2,
		Args:                       noSuchVerb,
		RunE:                       func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(verbs...)
	return cmd
}

// noSuchVerb refuses arguments of a verb that only holds others: the first is one that does not exist.
func noSuchVerb(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	meant := ""
	if near := verbsLike(cmd, args[0]); len(near) > 0 {
		meant = ", did you mean " + strings.Join(near, " or ") + "?"
	}
	return usagef("unknown command %q for %q%s", args[0], cmd.CommandPath(), meant)
}

// verbsLike finds the verbs that a word may mean: those that others call so, one level below as well, or else those with a similar name.
func verbsLike(cmd *cobra.Command, word string) []string {
	var paths []string
	known := func(verb *cobra.Command) {
		if verb.Name() == word || slices.Contains(verb.SuggestFor, word) {
			paths = append(paths, verb.CommandPath())
		}
	}
	for _, verb := range cmd.Commands() {
		known(verb)
		for _, below := range verb.Commands() {
			known(below)
		}
	}
	if len(paths) > 0 {
		return paths
	}
	for _, name := range cmd.SuggestionsFor(word) {
		paths = append(paths, cmd.CommandPath()+" "+name)
	}
	return paths
}
