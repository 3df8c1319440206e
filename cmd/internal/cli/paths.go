package cli

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/internal/basics/localpath"
)

// isPath reports whether the help's name for a value, such as [FILE] or FILE,..., is that of a local path.
func isPath(placeholder string) bool {
	return slices.Contains([]string{"FILE", "DIR", "DIRECTORY", "FOLDER", "PATH"}, strings.Trim(placeholder, "[],."))
}

// pathFlags take a path, although their help has no such name for it.
var pathFlags = []string{"scratch", "witness"}

// remotePathFlag takes a path on other machines, which have other home directories.
const remotePathFlag = "install-dir"

// expandPaths replaces a leading ~ in the flags and arguments that are paths. Shells leave it in
// --flag=~/path and in quotes.
func expandPaths(cmd *cobra.Command) {
	cmd.Args = cobra.MatchAll(func(cmd *cobra.Command, args []string) (err error) {
		if names := strings.Fields(cmd.Use)[1:]; len(names) > 0 {
			for i, arg := range args {
				if isPath(names[min(i, len(names)-1)]) {
					args[i] = localpath.Expand(arg) // cobra passes the same slice to RunE
				}
			}
		}
		cmd.Flags().Visit(func(f *pflag.Flag) {
			if name, _ := pflag.UnquoteUsage(f); isPath(name) && f.Name != remotePathFlag || slices.Contains(pathFlags, f.Name) {
				err = errors.Join(err, expandFlag(f.Value))
			}
		})
		return err
	}, cmd.Args)
}

func expandFlag(value pflag.Value) error {
	list, ok := value.(pflag.SliceValue)
	if !ok {
		return value.Set(localpath.Expand(value.String()))
	}
	paths := list.GetSlice()
	for i, path := range paths {
		paths[i] = localpath.Expand(path)
	}
	return list.Replace(paths)
}
