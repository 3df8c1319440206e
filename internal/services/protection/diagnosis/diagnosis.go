// Package diagnosis presents the findings of package linkverdict, and the state of links and change
// feeds, so that the CLI and the admin API say the same about the same reports.
package diagnosis

import (
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// Diagnose explains one direction by the first finding that holds it up, and lists the others.
func (w Wording) Diagnose(d *linkverdict.Direction) admin.Diagnosis {
	first := d.HoldUp()
	out := admin.Diagnosis{
		Link: d.Near.Name, From: d.Source.Cluster, To: d.Target.Cluster, Writers: d.Writers,
		Code: first.Code, Stage: first.Stage, What: first.What, Fix: first.Fix, Since: first.Since,
		Behind: d.Behind, LagMS: d.LagMS, LagUnknown: d.LagUnknown,
	}
	if d.Near.Feed {
		out.To = Destination(d.Near.Link)
	}
	if first.Stage == "" {
		out.What = strings.TrimSuffix(d.HealthyText+"; "+w.pointText(d.Target.Link), "; ")
	}
	for _, f := range d.Findings {
		if f != first {
			out.Also = append(out.Also, f.API())
		}
	}
	return out
}
