package cli

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"
)

// hiddenCommand keeps working, but help and completion do not offer it.
type hiddenCommand struct {
	Path string
	// Exactly one is set: the command that does the same job, or the rare case that needs this one.
	Instead, NeededWhen string
}

var hiddenCommands = []hiddenCommand{
	{Path: "link switch", Instead: "site switch --link LINK"},
	{Path: "link failover", Instead: "site failover --link LINK"},
	{Path: "link failback", Instead: "site failback --link LINK"},
	{Path: "link why", Instead: "link status LINK"},
	{Path: "restore status", Instead: "job ls"},
	{Path: "restore watch", Instead: "job watch"},
	{Path: "restore cancel", Instead: "job cancel JOB"},
	{Path: "bulkload status", Instead: "job ls"},
	{Path: "bulkload watch", Instead: "job watch"},
	{Path: "bulkload cancel", Instead: "job cancel JOB"},
	{Path: "archive status", Instead: "backup status"},
	{Path: "backup mirror status", Instead: "backup status"},
	{Path: "archive start", NeededWhen: "one table's log archive needs other limits than a schedule gives it, or a new folder"},
	{Path: "archive stop", NeededWhen: "a log archive is to end, after its schedule has ended"},
	{Path: "backup copy", NeededWhen: "one backup must be copied without its cluster; otherwise use a mirror"},
	{Path: "cluster accept-clock", NeededWhen: "a fast clock has left the cluster's own timestamps in the future"},
	{Path: "link accept-clock", NeededWhen: "a fast clock has left a link's timestamps in the future"},
	{Path: "backup accept-gap", NeededWhen: "a past time that the retention covers can no longer be restored"},
	{Path: "link unlink", NeededWhen: "a table without links still keeps tombstones"},
	{Path: "link forget", NeededWhen: "a new cluster has the ID of one that is no longer linked"},
}

func hideCommands(root *cobra.Command) {
	for _, h := range hiddenCommands {
		cmd, _, _ := root.Find(strings.Fields(h.Path)) // a test checks the paths
		cmd.Hidden = true
		if h.Instead != "" {
			cmd.Long = cmp.Or(cmd.Long, cmd.Short+".") + "\n\nThis command keeps working, but the manual teaches pegasus " + h.Instead + "."
		}
		cmd.Parent().Hidden = !cmd.Parent().HasAvailableSubCommands()
	}
}
