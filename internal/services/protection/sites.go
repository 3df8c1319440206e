package protection

import (
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// judgeSites follows conclude, and counts the table's own replicas at other sites. They repeat every mistake
// at once, so they never make a table protected, and meet no recovery point objective.
func (v *verdict) judgeSites() {
	site, unknown := v.Survival.Site, false
	if site.KeepsWrites {
		v.Survivor = &admin.Copy{Kind: admin.CopyReplicas, Where: v.facts.info.Name, Reaches: v.facts.now}
	} else if v.Survivor == nil && site.Survives != "" && !site.Confined {
		v.Status, unknown = admin.ProtectionUnknown, true // a replica remains, which may lack the newest writes
	}
	if site.Survives != spread.Yes && (unknown || site.KeepsWrites || site.Misplaced || site.Survives == spread.Unknown) {
		v.complain(siteNotSurvived, v.facts.command("cluster", "health"), "it may not survive the loss of a site: %s", site.Why)
		v.Problems[len(v.Problems)-1].Code = admin.ProblemSites
	}
	if v.Survivor != nil && (v.Status != admin.Protected || len(v.Problems) > 0) {
		v.Status = admin.AtRisk
	}
}
