package linkverdict

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// Rows says what is known of the rows of a receiving partition. A greater value is worse.
type Rows int

// The values of Rows.
const (
	Intact Rows = iota // it has all of its source's writes up to the time that it reports
	Unclear
	Incomplete
)

// State is what one state of a partition means.
type State struct {
	Severity Severity
	Rows     Rows
	TakeOver Answer // if the target is in it
	Expected bool   // it is intended or passes by itself, so it raises no alert
	Stage    string
	// In Fix, {link} stands for the link, and {source} and {target} for the flags that select its clusters.
	Fix string
}

const (
	applyAll   = "pegasus link apply -f FILE --all"
	autoResync = "nothing to do: a resync starts by itself"
	// Correcting the clock is not enough: the timestamps that it has given stay ahead.
	acceptClock = "synchronize the clocks of both clusters, then: pegasus link accept-clock {link} {target}"
)

// States has a row for each state of a link, a change feed or a log archive (J1).
var States = map[string]State{
	"running":    {0, Intact, Yes, true, "", ""},
	"paused":     {Warning, Intact, No, true, stageApply, "pegasus link resume {link} {target}"},
	"unreported": {Blocked, Unclear, Unknown, false, stageLog, "wait for a node that has just started, and start those that cluster health shows as down"},

	// Of a publisher.
	"waiting": {Blocked, Unclear, Unknown, true, stageLog, "nothing to do: this state passes by itself, as after a change of the leader"},
	"failing": {Blocked, Unclear, Unknown, false, stageBroker, "make the Kafka brokers reachable from the source's nodes, or correct the topic, " +
		"depending on the error: pegasus link status {link} {source}"},
	"catching-up": {Blocked, Unclear, Unknown, true, stageLog, "nothing while the lag falls. Otherwise check the log archive: pegasus backup status {source}"},
	"backfilling": {Blocked, Unclear, Unknown, true, stageLog, "nothing to do: the feed is publishing a snapshot or a bulk load"},
	"stopped":     {Blocked, Unclear, Unknown, false, stageLog, "restart the feed with a snapshot"}, // see RestartCommand

	// Of a target that cannot read.
	"source-unreachable": {Blocked, Intact, Partly, false, stageBroker, "make the Kafka brokers reachable from the target's nodes: addresses, TLS, login, firewalls"},
	"no-topic":           {Blocked, Intact, No, false, stageBroker, "the source creates the topic once it has the link: " + applyAll},
	"silent": {Blocked, Intact, Partly, false, stageLog, "check the source's cluster, which may be down or out of disk space: " +
		"pegasus cluster health {source}\nIf it lacks the link or has a new table: " + applyAll},
	"wrong-shape":   {Blocked, Incomplete, No, false, stageFetch, "the source has a new table: " + applyAll},
	"misconfigured": {Blocked, Unclear, No, false, stageFetch, "fix the reported error, on the target's nodes or in the links file, then: " + applyAll},
	"unreadable": {Blocked, Unclear, No, false, stageFetch, "upgrade the target if the source is newer. If the source has a new table: " + applyAll +
		"\nIf another program writes to the topic, stop it, then: pegasus link resync {link} {target}"},

	// Of a target that needs rows from outside the stream.
	"unseeded":      {Blocked, Incomplete, No, false, stageSeed, autoResync},
	"regression":    {Blocked, Incomplete, No, false, stageSeed, autoResync},
	"recreated":     {Blocked, Incomplete, No, false, stageSeed, autoResync},
	"gap":           {Blocked, Intact, No, false, stageSeed, autoResync + ". If this recurs, raise retain_bytes, retain_time or the topic's retention"},
	"seeding":       {Blocked, Incomplete, No, true, stageSeed, "nothing to do: rows are being copied, within export.bytes_per_second of the source's nodes"},
	"diverged":      {Blocked, Incomplete, No, false, stageSeed, "keep or discard the rows that the source has lost"}, // see DivergedChoices
	"peer-diverged": {Blocked, Incomplete, No, false, stageSeed, "resolve the opposite direction of the link"},
	"loading": {Blocked, Unclear, No, true, stageLoad, "nothing to do: the target repeats a bulk load, within load.bytes_per_second. " +
		"Follow it with pegasus job ls {target}"},

	// Of a target that cannot store.
	"starting":   {Blocked, Unclear, No, true, stageApply, "nothing to do: the partition is reading its stored position"},
	"not-linked": {Blocked, Incomplete, No, false, stageApply, "nothing to do: the table's partitions learn of the link within seconds"},
	"target-busy": {Blocked, Intact, Partly, false, stageApply, "the target's nodes do not keep up: check their disks, CPU and limits.link_bytes_per_second, " +
		"beginning with pegasus cluster health {target}"},
	"target-unreachable": {Blocked, Unclear, No, false, stageApply, "see which nodes of the target are down or out of disk space: pegasus cluster health {target}"},
	"clock-skew":         {Blocked, Intact, No, false, stageApply, acceptClock},
	"splitting": {Blocked, Intact, Partly, false, stageApply, "nothing to do: the link continues once the target has split, or has applied the writes " +
		"from before the source's split. Follow a split at the target with: pegasus job ls {target}"},
}

// StateOf returns the row of a state, also of one that this release does not know.
func StateOf(name string) State {
	if s, known := States[name]; known {
		return s
	}
	return State{Blocked, Incomplete, No, false, stageApply, "this release does not know the state: use that of the cluster's nodes"}
}

// AllowsFailover reports whether what a target in this state has applied can be trusted.
func (s State) AllowsFailover() bool { return s.TakeOver <= Partly }

// Drains reports whether a target in a state can be expected to get through its backlog by itself.
func Drains(state string) bool {
	return StateOf(state).AllowsFailover() || state == "starting" || state == admin.LinkUnreported
}

// IsWorse reports whether partition a holds its link back more than b: by its state, and then by its lag.
func IsWorse(a, b *admin.LinkReport) bool {
	return cmp.Or(cmp.Compare(rank(a.State), rank(b.State)), cmp.Compare(a.LagMS, b.LagMS)) > 0
}

// rank orders states by severity.
func rank(state string) int {
	switch state {
	case metaapi.LinkRunning:
		return 0
	case metaapi.LinkPaused:
		return 1
	case admin.LinkUnreported, metaapi.LinkWaiting, metaapi.FeedBackfilling: // waiting, not failing
		return 2
	case metaapi.LinkDiverged, metaapi.FeedStopped: // these need an operator
		return 4
	}
	return 3
}

// statesOf lists the states of a side's partitions, that of the worst one first.
func statesOf(s *admin.LinkSide) []string {
	if s == nil {
		return []string{admin.LinkUnreported}
	}
	list := []string{cmp.Or(s.State, admin.LinkUnreported)}
	for _, state := range slices.Sorted(maps.Keys(s.States)) {
		if s.States[state] > 0 && state != list[0] {
			list = append(list, state)
		}
	}
	return list
}

// syncFixes are for a resync that fails, by the code of its error.
var syncFixes = map[errcode.Code]string{
	errcode.TokenRefused: "the token is missing or wrong. Put the content of the source's export.token_file on the target's nodes, " +
		"name it as the source's token in the file, then: " + applyAll,
	errcode.TokenPlaintext: "add tls and secured: true to the source's entry in the links file, then: " + applyAll,
	errcode.PeerForbids:    "check that the source grants the role link-peer for the target's cluster, then: " + applyAll,
	errcode.ClockAhead:     acceptClock,
	errcode.NoRoomToSave: "no row is removed unless it is saved. Free space on that node of the target, for example by moving " +
		"old files out of removed/ and lost/ in its data directory. The resync is retried automatically",
	errcode.ExistingRows: "set on_existing in the links file as the error describes, then: " + applyAll,
	errcode.LinkOutdated: applyAll,
	errcode.Splitting:    "nothing to do: the resync starts again once the table's partitions have split",
	errcode.Other:        "fix the reported error; the target's nodes must be able to reach the source's. The resync is retried automatically",
}

// DivergedChoices names the commands that restart a link. k is its part at the target, and at
// is the flag that selects the target.
func DivergedChoices(k admin.Link, targetFlag string) string {
	command := func(flag string) string {
		return fmt.Sprintf("pegasus link resolve %s %s %s", k.Name, flag, targetFlag)
	}
	keep := "to keep the rows and copy them back to " + k.Remote
	if k.Stream == nil { // a one-way link
		keep = fmt.Sprintf("to keep the rows (to copy them back to %s, first apply the link with direction: standby, "+
			"mode: fresh and on_existing: merge)", k.Remote)
	}
	if k.Point != nil { // a consistent link
		keep += "; lost writes after the last consistent point are not among them"
	}
	return fmt.Sprintf("%s has lost rows, so the link has stopped and its target keeps them. Choose:\n"+
		"  %s:\n    %s\n  to DELETE the rows that %s does not have:\n    %s",
		k.Remote, keep, command("--keep"), k.Remote, command("--discard"))
}
