package linkverdict

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/rules/closing"
)

// This file judges the partitions' reports. An end's Stream and Inbound configure what it publishes and receives, and its
// Out and In sum up the reports. Only a consistent target has a Point. Direction.add fills in the placeholders in braces.

// stepMS is how long a target that keeps up may take to reach a new consistent cut.
const stepMS = 25_000

// judgeDivergence reports a target that has stopped because its source has lost rows, with the operator's choices.
func (d *Direction) judgeDivergence() {
	if slices.Contains(statesOf(d.Target.In), metaapi.LinkDiverged) {
		f := d.stateFinding(d.Target, d.Target.In, metaapi.LinkDiverged)
		f.Fix = DivergedChoices(d.Target.Link, d.Target.clusterFlag())
		d.add(f)
	}
}

// judgeStates has a finding for each state of the partitions, those of the source first.
func (d *Direction) judgeStates() {
	d.judgeSide(d.Source, d.Source.Out, d.Source.Stream != nil)
	d.judgeSide(d.Target, d.Target.In, d.Target.Inbound != nil)
}

// judgeSide has a finding for each state other than running among the partitions of one side, which may be nil.
func (d *Direction) judgeSide(end *End, side *admin.LinkSide, configured bool) {
	if !end.Known {
		return
	}
	if side == nil && !configured {
		d.add(Finding{
			Code: LinkMissing, Severity: Blocked, TakeOver: No, Stage: stageApply, Fix: applyAll,
			What: "cluster " + end.Cluster + " lacks this direction of the link",
		})
		return
	}
	states := statesOf(side)
	if end.Paused != "" && !slices.Contains(states, admin.LinkPaused) { // the nodes have yet to hear of it
		states = append(states, admin.LinkPaused)
	}
	for _, state := range states {
		pausedByFailover := state == admin.LinkPaused && end.Paused == "" && d.failedOver()
		targetDiverged := state == metaapi.LinkDiverged && end != d.Source
		if StateOf(state).Severity != 0 && !pausedByFailover && !targetDiverged { // those two have findings of their own
			d.add(d.stateFinding(end, cmp.Or(side, new(admin.LinkSide)), state))
		}
	}
}

// plainStates says what the states mean whose names speak of a source or a target.
var plainStates = map[string]string{
	"source-unreachable": "cannot read from Kafka",
	"target-unreachable": "cannot store the rows that arrive",
	"target-busy":        "stores rows more slowly than they arrive",
}

// stateFinding returns the finding for one state of a side's partitions. It starts from the state's row in States, and adds
// what the worst partition reports, who has paused the link, and what a consistent point waits for.
func (d *Direction) stateFinding(end *End, side *admin.LinkSide, state string) Finding {
	row, noun := StateOf(state), "link"
	if end.Feed {
		noun = "change feed"
	}
	f := Finding{Code: state, Severity: row.Severity, TakeOver: row.TakeOver, Stage: row.Stage, Fix: row.Fix, FromReports: true}
	f.What = fmt.Sprintf("the %s is %s at %s", noun, state, end.Cluster)
	plain, usePlain := plainStates[state]
	if usePlain = usePlain && d.paired(); usePlain { // the users of a pair know no source or target
		f.What = end.Cluster + " " + plain
	}
	if end == d.Source { // the target keeps what it has
		f.TakeOver = Partly
	}
	f.Summary = f.What
	if f.TakeOver == Partly && !end.Feed && d.ToStandby() && !d.failedOver() { // a failover is possible, and the standby falls behind
		f.Summary += ", so a failover may lose the writes since"
	}
	if worst := side.Worst; worst != nil && side.State == state {
		if usePlain {
			f.What = strings.TrimSuffix(f.What+": "+worst.Why, ": ")
		} else {
			f.What = strings.TrimSuffix(fmt.Sprintf("partition %d is %s: %s", worst.Partition, state, worst.Why), ": ")
		}
		if code := worst.SyncFailure(); code != "" && end == d.Target {
			f.Stage, f.Fix = stageSeed, cmp.Or(syncFixes[code], syncFixes[errcode.Other])
		} else if side.Sync.TotalBytes > 0 && row.Expected { // an initial sync shows its progress
			f.What = f.Summary + ": " + side.Sync.String()
			f.Summary = f.What
		}
	}
	if by := cmp.Or(end.Paused, side.Paused); state == admin.LinkPaused && by != "" {
		f.What, f.Since = "the "+noun+" is paused: "+by, end.PausedAt
		if end == d.Source {
			f.Stage, f.Fix = stageLog, "pegasus link resume {link} {source}"
		}
		f.Summary += ": " + f.Fix
	} else if state == admin.LinkPaused && end.TableRole != nil { // no operator has paused it, so a resume would change nothing
		f.Fix = "nothing to do: the link continues within seconds of a resume, or of its cluster's start"
		f.Summary += seeLinkStatus
	} else if state == StateSilent && d.paired() {
		f.Summary += ": " + firstLine(f.Fix)
	} else {
		f.Summary += seeLinkStatus
	}
	if side.LastError != nil && side.LastError.Discarded && !end.Feed {
		f.What += "; the log was discarded meanwhile, so a resync will follow"
	}
	if end.Feed {
		adviseFeed(&f, end)
	}
	f.What += d.pointDelayText()
	return f
}

// pointDelayText returns the clause that says what delays the target's next consistent point, or "".
func (d *Direction) pointDelayText() string {
	if p := d.Target.Point; p != nil && p.Waits != "" {
		return "; the next consistent point is delayed: " + p.Waits
	}
	return ""
}

// judgeClock finds timestamps in the future before a row is refused for them. A source that has
// them also makes no consistent cuts, which its target sees only as silence.
func (d *Direction) judgeClock() {
	for end := range d.ends {
		if end.ClockRefused {
			what := fmt.Sprintf("the link's timestamps are %s ahead of the clock of %s, which refuses rows and consistent cuts that carry them",
				millis(end.ClockAheadMS).Round(time.Second), end.Cluster)
			d.add(Finding{Code: ClockAhead, Severity: Blocked, TakeOver: No, Stage: stageApply, What: what, Fix: acceptClock, Summary: what + seeLinkStatus})
			return
		}
	}
}

// measureLag sets LagMS and LagUnknown, normally from the target. It prefers the lag of a source that is stuck, because the
// target then sees only silence.
func (d *Direction) measureLag() {
	out, in := d.Source.Out, d.Target.In
	side := in
	sourceIsStuck := out != nil && out.LagMS > 0 && out.State != admin.LinkRunning
	onlySourceReportsLag := out != nil && in == nil && out.LagMS >= toleratedLagMS
	if out != nil && d.Source.Feed || sourceIsStuck || onlySourceReportsLag {
		side = out
	}
	// A lag of 0 is a measurement only if the side has reached some time of the source.
	if d.LagUnknown = side == nil || side.LagMS == 0 && side.Reached.IsZero(); !d.LagUnknown {
		d.LagMS = side.LagMS
	}
}

// normalLagMS is the lag up to which the direction keeps up. Consistent points add a cut and a step.
func (d *Direction) normalLagMS() int64 {
	if d.Target.Point == nil {
		if len(d.Writers) > 0 && !slices.Contains(d.Writers, d.Source.Cluster) { // a standby closes timestamps less often
			return toleratedLagMS + closing.StandbyEvery.Milliseconds()
		}
		return toleratedLagMS
	}
	every, _ := time.ParseDuration(specOf(&d.Target.Link).CutEvery) // 0 if the file does not say
	if d.Source.Stream != nil {
		every = millis(d.Source.Stream.CutEveryMS)
	}
	return max(admin.StalledLag.Milliseconds(), every.Milliseconds()+stepMS)
}

// judgeLag explains the lag of a direction whose partitions all run.
func (d *Direction) judgeLag() {
	d.measureLag()
	d.HealthyText = cmp.Or(d.HealthyText, "every stage keeps up")
	switch {
	case d.failedOver() || slices.ContainsFunc(d.Findings, func(f Finding) bool { return f.FromReports }): // that explains any lag
		return
	case d.Target.Point != nil && d.Source.Stream != nil && d.Source.Stream.CutEveryMS == 0:
		d.add(Finding{
			Code: NoCuts, Severity: Blocked, TakeOver: Partly, Stage: stageLog, Fix: applyAll,
			What: "the target has mode: consistent, but the source takes no cuts for this link",
		})
		return
	case d.LagMS < d.normalLagMS():
		return
	}
	slow := d.slowStage()
	f := Finding{Code: Lagging, Severity: Notice, Stage: slow.Stage, What: slow.What + d.pointDelayText(), Fix: slow.Fix, FromReports: true}
	if millis(d.LagMS) > admin.StalledLag {
		f.Severity = Warning
		f.TakeOver = Partly
		f.Stage = cmp.Or(f.Stage, stageApply)
		f.Summary = fmt.Sprintf("%s lags by more than %s", d.Target.Cluster, admin.StalledLag) + seeLinkStatus
	}
	d.Behind, d.HealthyText = slow.Behind, "no stage is known to be slow"
	d.add(f)
}

// StreamTrouble describes a stream without a reader that reports, such as a log archive. It is "" if the stream keeps up.
func StreamTrouble(s *admin.LinkSide) string {
	switch lag := millis(s.LagMS); {
	case StateOf(s.State).Severity == 0 && lag <= admin.StalledLag:
		return ""
	case lag < time.Second:
		return s.State
	default:
		return fmt.Sprintf("%s, with a lag of %s", s.State, lag.Round(time.Second))
	}
}
