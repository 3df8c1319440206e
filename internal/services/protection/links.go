package protection

import (
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// judgeLinks counts the copies at linked clusters. Its problems are what holds those up, and critical findings.
func (v *verdict) judgeLinks() {
	critical := map[string]bool{} // by code; all directions repeat these
	for _, d := range v.facts.flows {
		if d.Near.Feed || d.Near.TableID != v.TableID {
			continue
		}
		if !slices.Contains(v.Links, d.Near.Name) {
			v.Links = append(v.Links, d.Near.Name)
		}
		c := d.Copy(v.table.Created)
		if c.Kind != "" {
			v.countLinked(d, c)
		} else if c.Excuse != "" {
			v.excuse("%s %s", linkName(d), c.Excuse)
		}
		for _, f := range d.Findings {
			if !critical[f.Code] && (f.Severity == linkverdict.Critical || c.Kind != "" && f == d.HoldUp()) {
				critical[f.Code] = f.Severity == linkverdict.Critical
				v.add(kind{f.Code, f.Severity.String()}, admin.Problem{
					What: fmt.Sprintf("%s from %s to %s: %s", linkName(d), d.Source.Cluster, d.Target.Cluster, f.What), Fix: f.Fix, Code: f.Code,
				})
			}
		}
	}
}

// linkName leaves out the name that a pair has given to a link.
func linkName(d *linkverdict.Direction) string {
	if d.Near.Pair != "" {
		return "its link"
	}
	return "link " + d.Near.Name
}

func (v *verdict) countLinked(d *linkverdict.Direction, c linkverdict.Copy) {
	v.renewed, v.unchecked = true, v.unchecked || c.Rows == linkverdict.Unclear
	switch {
	case c.Rows == linkverdict.Intact && c.Kind == admin.CopySource:
		v.count(&v.Duplicate, admin.Copy{Kind: c.Kind, Where: d.Near.Remote, Reaches: v.facts.now})
	case c.Rows == linkverdict.Intact:
		v.count(&v.Duplicate, admin.Copy{Kind: c.Kind, Where: d.Near.Remote, Reaches: d.Target.In.Reached})
	case d.HoldUp().Stage == "": // else that says more
		v.add(copyUnconfirmed, admin.Problem{
			What: fmt.Sprintf("cluster %s has not confirmed a complete copy through %s", d.Near.Remote, linkName(d)),
			Fix:  v.facts.command("link", "status", d.Near.Name), Code: admin.ProblemOffSite,
		})
	}
}
