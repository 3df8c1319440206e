package readiness

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// finding returns the difference as every other status has it.
func (d Difference) finding(pair *admin.Pair) admin.Finding {
	if d.Kind == pairKind {
		return admin.Finding{Code: admin.CodePair, Severity: admin.SeverityAtRisk, Subject: admin.PairSubject(pair.Name), What: d.What, Fix: d.Fix}
	}
	return admin.Finding{Code: "standby-" + d.Kind, Severity: admin.SeverityAtRisk, What: d.What, Fix: d.Fix}
}

// limitsOf returns the findings that limit a failover in one direction.
func limitsOf(d *linkverdict.Direction) (list []admin.Finding) {
	kind, name := d.Subject()
	for _, f := range d.Findings {
		if f.TakeOver == linkverdict.Yes {
			continue
		}
		out := f.API()
		out.Subject, out.What = admin.TableSubject(d.Near.Table), kind+" "+name+": "+f.What
		if f.Severity == linkverdict.Notice {
			out.Severity = admin.SeverityAtRisk
		}
		list = append(list, out)
	}
	return list
}

// conclude adds the differences and what is unknown to the findings about the links. A cluster that cannot be read is the
// one cause of all of them, and a standby that does not serve is the cause of those about the links.
func (r *Report) conclude(here, there *site) {
	for i, f := range r.Findings {
		if len(r.Stopped) > 0 && !f.IsOutage() {
			r.Findings[i].CausedBy = r.Stopped[0].Subject
		}
	}
	r.Findings = append(r.Findings, r.Stopped...)
	for _, d := range r.Differences {
		r.Findings = append(r.Findings, d.finding(r.Pair))
	}
	r.Findings = append(r.Findings, r.Warnings...)
	for _, text := range r.Unknown {
		r.Findings = append(r.Findings, admin.Finding{Code: health.CodeUnknown, Severity: admin.SeverityAtRisk, What: text})
	}
	if there.err != nil && here.err == nil {
		r.blame(there)
	}
	r.Findings = admin.Ranked(r.Findings)
}

func (r *Report) blame(silent *site) {
	cause := admin.Finding{
		Code: linkverdict.Unreachable, Severity: admin.SeverityBlocked, Subject: admin.ClusterSubject(silent.Name),
		What: "cluster " + silent.Name + " cannot be read", Why: strings.SplitN(silent.err.Error(), "\n", 2)[0],
		Fix: "start cluster " + silent.Name + ", or run this where its control plane can be reached",
	}
	failedOver := map[string]bool{}
	for _, f := range r.Findings {
		failedOver[f.Subject] = failedOver[f.Subject] || f.Code == linkverdict.FailedOver
	}
	waits := false                                                          // a table has not failed over, so its remedy is the urgent one
	r.Findings = slices.DeleteFunc(r.Findings, func(f admin.Finding) bool { // these only repeat the cause
		if f.Code == linkverdict.Unreachable && !waits {
			waits = !failedOver[f.Subject]
			cause.Fix = f.Fix
		}
		return f.Code == linkverdict.Unreachable || f.Code == health.CodeUnknown
	})
	r.Remedy = pki.Remedy(silent.err)
	cause.Fix = cmp.Or(r.Remedy, cause.Fix)
	for i, f := range r.Findings {
		if !f.IsOutage() { // clients wait, so its own remedy matters
			r.Findings[i].CausedBy = cause.Subject
		}
	}
	r.Findings = append(r.Findings, cause)
}
