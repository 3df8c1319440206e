package diagnosis

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/services/jobs/backlogjob"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// Finding: The job that saves the writes which a failover has left in Kafka is stuck, so those writes may expire
// unsaved. Remedy: Correct the error that `pegasus job ls` shows, before the topic's retention ends. Severity:
// warning.
const codeBacklogUnsaved = "backlog-unsaved"

// Health explains a survey, with the findings about the cluster's links, feeds and log archives. It asks
// no other cluster. Only a critical finding changes the verdict, and a silent writer does not.
func Health(ctx context.Context, survey *health.Survey, c admin.Observed) admin.Health {
	return HealthFor(ctx, survey, c, func(string) string { return "" })
}

// HealthFor is Health for a reader who selects the cluster, by its name, with the result of flag.
func HealthFor(ctx context.Context, survey *health.Survey, c admin.Observed, flag func(cluster string) string) admin.Health {
	var found []admin.Finding
	unknown := func(what string, err error) {
		if err != nil {
			found = append(found, warning(health.CodeUnknown, "", fmt.Sprintf("the state of %s is unknown: %v", what, err)))
		}
	}
	h := survey.Explain(ctx, c)
	links, err := c.Links(ctx)
	unknown("links", err)
	feeds, err := c.Feeds(ctx)
	unknown("change feeds", err)
	for _, f := range feeds {
		links = append(links, FeedAsLink(f))
	}
	pair, err := c.Pair(ctx)
	if !admin.Refused(err, http.StatusForbidden) { // the backup role reads the health too
		unknown("a pair", err)
	}
	here := &linkverdict.Site{Name: h.Cluster, Flag: flag(h.Cluster), Links: links}
	standbys := linkverdict.Standbys(here, pair)
	found = append(found, linkFindings(withoutSilence(linkverdict.Judge(here, nil, nil), standbys, pair))...)
	found = append(found, pairFindings(here, standbys, pair)...)
	streams, err := c.Streams(ctx)
	unknown("log archives", err)
	for _, s := range streams {
		if trouble := linkverdict.StreamTrouble(&s.Out); trouble != "" && s.Live() && strings.HasPrefix(s.Name, "archive/") {
			found = append(found, admin.Finding{
				Code: admin.CodeArchiveStopped, Severity: admin.SeverityBlocked, Subject: admin.TableSubject(s.Table),
				What: fmt.Sprintf("the log archive of table %s is %s", s.Table, trouble), Fix: "see pegasus backup status",
			})
		}
	}
	jobs, err := c.Jobs(ctx)
	unknown("jobs", err)
	restoring, _ := Restoring(ctx, c, jobs) // Explain has warned if the tables cannot be listed
	found = append(found, restoring...)
	for _, line := range stuckBacklogs(jobs) {
		found = append(found, warning(codeBacklogUnsaved, "", "link "+line))
	}
	return withStandbys(health.With(h, found...), here, standbys, pair)
}

func warning(code, subject, what string) admin.Finding {
	return admin.Finding{Code: code, Severity: admin.SeverityWarning, Subject: subject, What: what}
}

func pairFindings(here *linkverdict.Site, standbys []linkverdict.Standby, p *admin.Pair) (list []admin.Finding) {
	if p == nil {
		return nil
	}
	if p.Unheard != "" && !writerSilent(standbys, p.Remote) {
		list = append(list, linkverdict.PairUnheard(here, p))
	}
	for _, text := range p.Problems {
		list = append(list, warning(admin.CodePair, admin.PairSubject(p.Name), fmt.Sprintf("pair %s: %s", p.Name, text)))
	}
	if n := len(p.Unprotected()); n > 0 {
		f := warning(admin.CodePair, admin.PairSubject(p.Name), fmt.Sprintf("pair %s: a failover would leave out %s", p.Name, units.Plural(n, "unprotected table")))
		f.Fix = "see pegasus site status"
		list = append(list, f)
	}
	return list
}

func stuckBacklogs(jobs []admin.Job) []string {
	var stuck linkverdict.Digest
	for _, j := range backlogjob.ActiveAmong(jobs) {
		if j.Stuck {
			stuck.Add(j.Link, "its save-backlog job is stuck, so writes that the failover has left in Kafka may expire unsaved: see pegasus job ls")
		}
	}
	return stuck.Lines()
}

// linkFindings has one finding for each table with an outage, and one for all links that share a lesser problem.
func linkFindings(directions []*linkverdict.Direction) (list []admin.Finding) {
	type shared struct {
		kind   string // link or table
		at     int    // in list
		digest linkverdict.Digest
	}
	bySummary := map[[2]string]*shared{}
	told := map[[2]string]bool{}
	for _, d := range directions {
		for _, f := range d.Findings {
			key := [2]string{d.Near.Table, f.Code}
			if f.Severity < linkverdict.Warning || told[key] {
				continue
			}
			subject := admin.TableSubject(d.Near.Table)
			if f.Severity == linkverdict.Critical {
				told[key] = true
				list = append(list, outageOf(d, f))
				continue
			}
			kind, name := d.Subject()
			s := bySummary[[2]string{kind, f.Summary}]
			if s == nil {
				s = &shared{kind: kind, at: len(list)}
				bySummary[[2]string{kind, f.Summary}] = s
				list = append(list, admin.Finding{
					Code: f.Code, Severity: f.Severity.String(), Subject: subject, Since: f.Since,
					What: kind + " " + name + ": " + f.What, Fix: f.Fix,
				})
			} else if first := &list[s.at]; subject != first.Subject && !slices.Contains(first.Likewise, subject) {
				first.Likewise = append(first.Likewise, subject)
			}
			s.digest.AddAs(name, d.Near.Name, f.Summary)
		}
	}
	for _, s := range bySummary {
		list[s.at].Details = []string{s.kind + " " + s.digest.Lines()[0]}
	}
	return list
}

func outageOf(d *linkverdict.Direction, f linkverdict.Finding) admin.Finding {
	o := f.API()
	o.Subject = admin.TableSubject(d.Near.Table)
	o.Why = f.What
	o.Command = "pegasus site status --peer " + d.Near.Remote
	o.What = "table " + d.Near.Table + " refuses writes"
	if f.Code == linkverdict.TwoWriters {
		o.What = "table " + d.Near.Table + " can lose updates"
	}
	return o
}
