package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/cmd/internal/render"
)

// fewFlags is the most flags that help shows in one group.
const fewFlags = 6

// groupFlags makes the help of all commands list the common flags first. It edits cobra's own text, because
// a usage template would keep every unused method of every package in the binary.
func groupFlags(root *cobra.Command) {
	printUsage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		var usage strings.Builder
		out := cmd.OutOrStderr()
		cmd.SetOut(&usage)
		err := printUsage(cmd)
		cmd.SetOut(out)
		text := strings.Replace(usage.String(), cmd.LocalFlags().FlagUsages(), groupedFlags(cmd), 1)
		cmd.Print(strings.Replace(text, cmd.InheritedFlags().FlagUsages(), render.Flags(cmd.InheritedFlags()), 1))
		return err
	})
}

func groupedFlags(cmd *cobra.Command) string {
	common := new(pflag.FlagSet)
	others := new(pflag.FlagSet)
	count := 0
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		count++
		if isCommon(cmd, f) {
			common.AddFlag(f)
		} else {
			others.AddFlag(f)
		}
	})
	if count <= fewFlags || !common.HasAvailableFlags() {
		return render.Flags(cmd.LocalFlags())
	}
	return render.Flags(common) + "\nOther Flags:\n" + render.Flags(others)
}

// isCommon takes a command's examples for its usual cases.
func isCommon(cmd *cobra.Command, f *pflag.Flag) bool {
	words := strings.Fields(strings.ReplaceAll(cmd.Use+" "+cmd.Example+" --dry-run --yes --wait", "=", " "))
	return slices.Contains(words, "--"+f.Name) || f.Shorthand != "" && slices.Contains(words, "-"+f.Shorthand) ||
		len(f.Annotations[cobra.BashCompOneRequiredFlag]) > 0
}
