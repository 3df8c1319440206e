package doctor

import (
	"context"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// ControlPlaneSites checks that no site has a majority of the control plane, once the node self has the labels
// of its configuration.
func ControlPlaneSites(self admin.Node, c admin.Cluster) Check {
	return func(ctx context.Context) Finding {
		const check = "sites of the control plane"
		info, err := c.Info(ctx)
		var nodes []admin.Node
		if err == nil {
			nodes, err = c.Nodes(ctx)
		}
		if err != nil {
			return finding(check, Unknown, err.Error()).advise("repeat this check once a majority of the members runs")
		}
		for i := range info.Metas {
			info.Metas[i].Alive, info.Metas[i].Unheard = true, nil // pegasus cluster health judges that
		}
		const advice = "give each of three sites one member in meta.members: see docs/guides/three-sites.md"
		switch v := health.SpreadJudge(info.Metas, append(nodes, self)).Control().Site; {
		case v.Survives == "":
			return finding(check, OK, "the cluster has one site")
		case v.Survives == spread.Yes:
			return finding(check, OK, "no site has half of the members")
		case v.Survives == spread.Unknown:
			return finding(check, Unknown, v.Why).advise("start that node with a site in its node.labels")
		case v.Misplaced:
			return finding(check, Fail, v.Why).advise(advice)
		default:
			return finding(check, Warn, v.Why).advise(advice)
		}
	}
}
