package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
)

// mayBeEmpty lists the flags that accept an empty value, as "--flag" for all commands or as
// "command --flag". Every other flag refuses one, so that an unset variable in a script cannot select
// the default backup, time, table or rows.
var mayBeEmpty = []string{
	// Free text.
	"--why", "--reason",
	// Optional settings that select no data.
	"--config", "--token-file", "--ca-file", "--scratch", "--bad-rows", "--separator", "--spaces", "--format",
	// The empty string is a valid key or value.
	"--start", "--stop", "--operand", "--check-sort",
	// Released with a documented meaning.
	"table recall --as", "restore rows --prefix",
}

// refuseEmptyFlags makes an empty flag value a usage error.
func refuseEmptyFlags(cmd *cobra.Command) {
	checkArgs := cmd.Args
	if checkArgs == nil {
		checkArgs = cobra.ArbitraryArgs
	}
	cmd.Args = cobra.MatchAll(func(cmd *cobra.Command, _ []string) (err error) {
		cmd.Flags().Visit(func(f *pflag.Flag) {
			_, typed := f.Value.(aliasValue) // name the alias rather than the flag that it set
			if (err == nil || typed) && hasEmptyValue(f) && !acceptsEmpty(cmd, f) {
				err = app.Usagef("--%s has an empty value: give it a value, or omit the flag", f.Name)
			}
		})
		return err
	}, checkArgs)
}

func hasEmptyValue(f *pflag.Flag) bool {
	value := f.Value
	if alias, ok := value.(aliasValue); ok {
		value = alias.Value
	}
	if list, ok := value.(pflag.SliceValue); ok {
		return len(list.GetSlice()) == 0 || slices.Contains(list.GetSlice(), "")
	}
	return f.Value.String() == ""
}

func acceptsEmpty(cmd *cobra.Command, f *pflag.Flag) bool {
	// Configuration keys have their own validation, and an empty value overrides the file's.
	if strings.Contains(f.Name, ".") || cmd.Root().PersistentFlags().Lookup(f.Name) == f {
		return true
	}
	command := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	return slices.Contains(mayBeEmpty, "--"+f.Name) || slices.Contains(mayBeEmpty, command+" --"+f.Name)
}
