package readiness

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// pairKind is that of the differences which a pair reports. They cannot be ignored.
const pairKind = "pair"

// shownChanges bounds the pending changes that are listed. Report.Pair has all.
const shownChanges = 10

// keepPair forgets a pair that is with a third cluster, or outside the selected group.
func (s *site) keepPair(other *site, group string) {
	if p := s.pair; p != nil && (p.Remote != other.Name && (other.pair == nil || p.Remote != other.pair.Site) || group != "" && group != p.Name) {
		s.pair = nil
	}
}

// judgePair adds what both clusters say of their pair. It returns No if a failover would leave out every table.
func (r *Report) judgePair(here, there *site) linkverdict.Answer {
	lead, other := here, there
	if there.pair.Owns() && !here.pair.Owns() || here.pair == nil {
		lead, other = there, here
	}
	if r.Pair = lead.pair; r.Pair == nil {
		return linkverdict.Yes
	}
	for _, s := range []*site{lead, other} {
		switch {
		case s.err != nil:
			r.Unknown = append(r.Unknown, fmt.Sprintf("cluster %s cannot be read: %v", s.Name, s.err))
		case s.pair == nil:
			r.differ(linkverdict.PairCommand(lead.reported(), other.reported())+", or pegasus site unpair", "cluster %s is not in pair %s", s.Name, r.Pair.Name)
		default:
			r.addTroubles(s.pair)
		}
	}
	r.addPending(lead.pair)
	if len(r.Differences) == 0 && other.pair != nil && !(lead.pair.InStep && other.pair.InStep && len(other.pair.Unprotected()) == 0) {
		r.differ("", "the clusters are still exchanging changes of the catalog")
	}
	if len(r.Pair.Tables) == 0 {
		r.differ("pegasus table create NAME", "the pair has no table, and its catalog fails over only with one")
	}
	if n := len(r.Pair.Tables); n > 0 && len(r.Pair.Unprotected()) == n {
		return linkverdict.No
	}
	return linkverdict.Yes
}

func (r *Report) differ(fix, format string, args ...any) {
	if d := (Difference{pairKind, fmt.Sprintf(format, args...), fix}); !slices.Contains(r.Differences, d) {
		r.Differences = append(r.Differences, d)
	}
}

func (r *Report) addTroubles(p *admin.Pair) {
	for _, text := range p.Troubles() {
		r.differ("", "%s", text)
	}
	if p.PendingRevocations > 0 {
		r.differ("", "cluster %s has not confirmed %s, and may still allow that access", p.Remote, units.Plural(p.PendingRevocations, "revocation"))
	}
}

func (r *Report) addPending(p *admin.Pair) {
	for _, t := range p.Unprotected() {
		r.differ("", "table %s is unprotected: %s", t.Name, t.Unprotected)
	}
	for _, c := range p.Pending[:min(len(p.Pending), shownChanges)] {
		r.differ("", "a change is pending: %s", c.What)
	}
	if more := len(p.Pending) - shownChanges; more > 0 {
		r.differ("", "and %s, which -o json lists", units.Plural(more, "later change"))
	}
}

// sharesTable reports whether a pair keeps the settings of a table equal.
func (c *comparison) sharesTable(table string) bool { return c.pair != nil && c.pair.Covers(table) }

// pairedSchedules finds the standby's schedules whose last run has failed. Once the pair is in step, any other
// difference is in a schedule of one site, which the operator may change at the standby.
func (c *comparison) pairedSchedules(ctx context.Context) error {
	list, err := c.standby.Control.Schedules(ctx)
	if err != nil {
		return err
	}
	jobs, err := c.standby.Control.Jobs(ctx)
	for _, s := range list {
		i := slices.IndexFunc(jobs, func(j admin.Job) bool { return j.ID == s.LastJob })
		if s.Paused == "" && i >= 0 && (jobs[i].Phase == string(job.Failed) || jobs[i].Retry != "") {
			c.add(fmt.Sprintf("schedule %s fails at %s: %s", s.Name, c.standby.Name, jobs[i].Why), "job", "show", s.LastJob)
		}
	}
	if err != nil || !c.pair.InStep {
		return err
	}
	return c.schedules(ctx)
}

// pairedArchives is pairedSchedules for log archives.
func (c *comparison) pairedArchives(ctx context.Context) error {
	list, err := c.standby.Control.Streams(ctx)
	for _, s := range list {
		if trouble := linkverdict.StreamTrouble(&s.Out); trouble != "" && s.Live() && strings.HasPrefix(s.Name, "archive/") && c.sharesTable(s.Table) {
			c.add(fmt.Sprintf("the log archive of table %s at %s is %s", s.Table, c.standby.Name, trouble), "backup", "status")
		}
	}
	if err != nil || !c.pair.InStep {
		return err
	}
	return c.archives(ctx)
}

// pairedFeeds is pairedSchedules for change feeds.
func (c *comparison) pairedFeeds(ctx context.Context) error {
	list, err := c.standby.Control.Feeds(ctx)
	for _, f := range list {
		if trouble, command := linkverdict.StandbyFeedTrouble(&f, c.standby.Name); trouble != "" && c.sharesTable(f.Table) {
			c.add(trouble, command...)
		}
	}
	if err != nil || !c.pair.InStep {
		return err
	}
	return c.feeds(ctx)
}
