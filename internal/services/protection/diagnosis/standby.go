package diagnosis

import (
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// withStandbys makes the first line say which tables accept no writes here, and adds an outage for each silent writer.
// That leaves the cluster healthy: it is fit to take over, and a rolling restart must not wait for another site.
func withStandbys(h admin.Health, here *linkverdict.Site, standbys []linkverdict.Standby, pair *admin.Pair) admin.Health {
	var silent []admin.Finding
	var lines []string
	for _, s := range standbys {
		if all := len(s.Links) >= h.Tables; s.Silent {
			silent = append(silent, s.Finding(here, pair, all))
		} else {
			lines = append(lines, s.ReadOnlyText(all)+", as a standby of "+s.Writer)
		}
	}
	if len(silent) > 0 {
		healthy, problems := h.Healthy, h.Problems
		h = health.With(h, silent...)
		h.Healthy, h.Problems = healthy, problems
	} else if len(lines) > 0 && len(h.Outages) == 0 {
		h.Serving = strings.Join(lines, "; ")
	}
	return h
}

func writerSilent(standbys []linkverdict.Standby, cluster string) bool {
	return slices.ContainsFunc(standbys, func(s linkverdict.Standby) bool { return s.Silent && s.Writer == cluster })
}

// withoutSilence removes the findings that no records arrive from a cluster whose own silence is a finding.
// They include the pause with which a cluster that has just started waits for that one.
func withoutSilence(all []*linkverdict.Direction, standbys []linkverdict.Standby, pair *admin.Pair) []*linkverdict.Direction {
	for _, d := range all {
		if remote := d.Near.Remote; writerSilent(standbys, remote) || pair != nil && pair.Unheard != "" && pair.Remote == remote {
			d.Findings = slices.DeleteFunc(d.Findings, func(f linkverdict.Finding) bool {
				return f.Code == linkverdict.StateSilent || f.Code == admin.LinkPaused && d.Near.Paused == ""
			})
		}
	}
	return all
}
