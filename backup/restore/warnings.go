package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// oldCut is how far before the requested time a cut may be without a warning: three default intervals.
const oldCut = 15 * time.Second

// warningsOf says in what way the result of a plan may not be what the user expects.
func (p *planning) warningsOf(ctx context.Context, plan *archive.Plan) (warnings []string, _ error) {
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	if p.from != nil {
		_, _ = p.from.Missing(ctx) // for its warning: the newest backup may be among them
		warnings = p.from.Warnings()
	}
	for _, s := range plan.Skipped {
		warn("backup %s is skipped, so more log is replayed: %v", s.ID, s.Why)
	}
	if !plan.Base.Signed && p.from != nil && p.from.KeyID() != "" {
		warn("backup %s is not authenticated: it is from before the backup key or cluster version 3, or somebody "+
			"else has written it", plan.Base.ID)
	}
	switch {
	case plan.Abandoned && !p.timed():
		warn("backup %s is not in the live table's history, so this restores writes that the table has lost; "+
			"with a log archive, --at latest follows the live history", plan.Base.ID)
	case plan.Abandoned:
		warn("this point in time is not in the live table's history, so this restores writes that the table has lost")
	}
	if len(p.Histories) == 0 {
		for _, other := range plan.Others {
			warn("the log archive also has the history %s, which is left out; --history %s restores that one", other, other.ID)
		}
	}
	if !p.timed() {
		return warnings, nil
	}
	reached := plan.Base.At()
	if plan.Moment != nil {
		reached = plan.Moment.At
	}
	if age := plan.Until.Time().Sub(reached.Time()); age > oldCut {
		warn("the last consistent cut is %s older than %s, and leaves out the writes after it; --exact includes them",
			age.Round(time.Second), plan.Until)
	}
	if p.Exact && (p.Latest || time.Until(plan.Until.Time()) > archive.MostBehind) { // the CLI turns latest into a time
		return warnings, nil
	}
	ahead, err := p.planner.Ahead(ctx, plan.Base.Table, time.Now())
	if ahead != 0 {
		warn("a clock was ahead: the log has timestamps up to %s, and all writes since the jump carry such a time. "+
			"This restore may omit them; --exact latest includes them", ahead)
	}
	return warnings, err
}

// otherWriter warns if another cluster than the folder's may have accepted the table's writes at the restored time.
func (p *planning) otherWriter(ctx context.Context, plan *archive.Plan) ([]string, error) {
	base, root := plan.Base, p.from.Root()
	noted, err := p.from.Writers(ctx, base.Table)
	if err != nil {
		return nil, err
	}
	r := writers.Restore{At: base.At().Time(), Owner: root.ClusterName, Noted: noted[base.Table], IsOwn: p.known.ClusterUUID == root.ClusterUUID}
	if plan.Moment != nil {
		r.At = plan.Moment.At.Time()
	}
	if !r.IsOwn {
		r.Local = p.known.OtherWriters[base.Name]
	}
	for name, id := range p.known.Tables { // empty for another cluster's folder
		if id == base.Table {
			r.Local = p.known.OtherWriters[name]
		}
	}
	if text := r.Warning(); text != "" {
		return []string{text}, nil
	}
	return nil, nil
}

// overtaken warns of a backup that is restored without log, if the folder alone shows that the table
// went on from an earlier state. A cluster that knows the live history has said so already.
func (p *planning) overtaken(ctx context.Context, q archive.Query, plan *archive.Plan) []string {
	if !q.NoLog || len(q.Live) > 0 {
		return nil
	}
	latest, err := p.planner.Plan(ctx, archive.Query{Table: q.Table, Incarnation: q.Incarnation, At: archive.Newest, Exact: true})
	abandoned := func(s archive.Skipped) bool { return s.ID == plan.Base.ID && errors.Is(s.Why, archive.ErrForked) }
	if err != nil || !slices.ContainsFunc(latest.Skipped, abandoned) { // the backup needs no log, however that is
		return nil
	}
	return []string{fmt.Sprintf("the log archive continues in another history than backup %s, as after a disk rollback, so "+
		"this restores writes that the table has lost; --at latest follows the later history", plan.Base.ID)}
}
