package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// fewFlags is the most flags that help shows in one group.
const fewFlags = 6

// cobra's template functions are global, and tests build several command trees at once.
func init() { cobra.AddTemplateFunc("groupedFlags", groupedFlags) }

// groupFlags makes the help of all commands list the common flags first.
func groupFlags(root *cobra.Command) {
	root.SetUsageTemplate(strings.Replace(root.UsageTemplate(), ".LocalFlags.FlagUsages", "groupedFlags .", 1))
}

func groupedFlags(cmd *cobra.Command) string {
	common, others, count := new(pflag.FlagSet), new(pflag.FlagSet), 0
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		if count++; isCommon(cmd, f) {
			common.AddFlag(f)
		} else {
			others.AddFlag(f)
		}
	})
	if count <= fewFlags || !common.HasAvailableFlags() {
		return cmd.LocalFlags().FlagUsages()
	}
	return common.FlagUsages() + "\nOther Flags:\n" + others.FlagUsages()
}

// isCommon takes a command's examples for its usual cases.
func isCommon(cmd *cobra.Command, f *pflag.Flag) bool {
	words := strings.Fields(strings.ReplaceAll(cmd.Use+" "+cmd.Example+" --dry-run --yes --wait", "=", " "))
	return slices.Contains(words, "--"+f.Name) || f.Shorthand != "" && slices.Contains(words, "-"+f.Shorthand) ||
		len(f.Annotations[cobra.BashCompOneRequiredFlag]) > 0
}
