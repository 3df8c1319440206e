package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Leaderless explains a control plane without a leader by what some of its members say about themselves.
func Leaderless(answers []admin.NodeStatus) admin.Finding {
	f := admin.Finding{
		Code: codeNoControlPlane, Severity: admin.SeverityCritical,
		What: "the control plane has no leader; clients that know their routes keep working, and nothing is repaired",
		Fix:  "start a majority of the members with their disks; only if those are gone or are old copies, follow " + quorumRunbook,
	}
	var members, running []uint32
	forming := len(answers) > 0
	for _, s := range answers {
		members, running = append(members, s.MetaMembers...), append(running, s.Node)
		forming = forming && strings.Contains(s.NotReady, admin.AwaitsAllMembers)
	}
	slices.Sort(members)
	members = slices.Compact(members)
	silent := slices.DeleteFunc(slices.Clone(members), func(id uint32) bool { return slices.Contains(running, id) })
	switch {
	case forming:
		f.What = "the cluster has not started yet: a new control plane needs all of its members once"
		f.Fix = "start the nodes that are named as missing; if they run, check the peer addresses in meta.members, and the network"
	case len(silent)*2 < len(members):
		f.Fix = "a majority of the members run: check the network between their peer listeners, and the reasons above"
		if len(silent) > 0 {
			f.Fix += fmt.Sprintf(", and start nodes %v", silent)
		}
		f.Fix += "; only if their disks are new or old copies, follow " + quorumRunbook
	}
	return f
}
