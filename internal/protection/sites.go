package protection

import (
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/spread"
)

// judgeSites follows conclude, and counts the table's own replicas at other sites. They repeat every mistake
// at once, so they never make a table protected, and meet no recovery point objective.
func (v *verdict) judgeSites() {
	site := v.Survival.Site
	if site.KeepsWrites {
		v.Survivor = &admin.Copy{Kind: admin.CopyReplicas, Where: v.facts.info.Name, Reaches: v.facts.now}
	}
	if site.Survives != spread.Yes && (site.KeepsWrites || site.Misplaced || site.Survives == spread.Unknown) {
		v.complain(v.facts.command("cluster", "health"), "it may not survive the loss of a site: %s", site.Why)
		v.Problems[len(v.Problems)-1].Code = admin.ProblemSites
	}
	if v.Survivor != nil && (v.Status != admin.Protected || len(v.Problems) > 0) {
		v.Status = admin.AtRisk
	}
}
