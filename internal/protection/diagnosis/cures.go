package diagnosis

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/text/errcode"
)

// cure says at which stage a state holds a link up, and what to do. A command in fix runs to the end
// of its line. {link}, {source} and {target} stand for the link and the --meta of its two ends.
type cure struct{ stage, Fix string }

const (
	applyAll   = "pegasus link apply -f FILE --all"
	autoResync = "nothing: a resync starts by itself"
	// Correcting the clock is not enough: the timestamps that it has given stay ahead.
	acceptClock = "synchronize the clocks of both clusters, then: pegasus link accept-clock {link} --meta {target}"
)

// Cures are by state.
var Cures = map[string]cure{
	"failing":     {stageBroker, "make the brokers reachable from the source's nodes, or correct the topic, depending on the error"},
	"waiting":     {stageLog, "nothing: the partition has just changed its leader"},
	"catching-up": {stageLog, "nothing while the lag falls. Otherwise check the log archive: pegasus archive status --meta {source}"},

	"source-unreachable": {stageBroker, "make the brokers reachable from the target's nodes: addresses, TLS, login, firewalls"},
	"no-topic":           {stageBroker, "the source creates the topic once it has the link: " + applyAll},
	"silent":             {stageLog, "start the source's cluster if it is down. If it lacks the link or has a new table: " + applyAll},
	"wrong-shape":        {stageFetch, "the source has a new table: " + applyAll},
	"misconfigured":      {stageFetch, "fix the reported error, on the target's nodes or in the links file, then: " + applyAll},
	"unreadable": {stageFetch, "upgrade the target if the source is newer. If the source has a new table: " + applyAll +
		"\nIf another program writes to the topic, stop it, then: pegasus link seed {link} --meta {target}"},

	"unseeded":   {stageSeed, autoResync},
	"regression": {stageSeed, autoResync},
	"recreated":  {stageSeed, autoResync},
	"gap":        {stageSeed, autoResync + ". If this recurs, raise retain_bytes, retain_time or the topic's retention"},
	"seeding":    {stageSeed, "nothing: rows are being copied, within export.bytes_per_second of the source's nodes"},
	"loading":    {stageLoad, "nothing: the target repeats a bulk load, within load.bytes_per_second. Follow it with pegasus bulkload status --meta {target}"},

	metaapi.LinkDiverged:   {stageSeed, ""}, // see DivergedChoices
	admin.LinkPeerDiverged: {stageSeed, "resolve the opposite direction of the link"},

	"splitting": {stageApply, "nothing: the link continues once the target has split, or has applied the writes from before the source's split. " +
		"Follow a split at the target with: pegasus job ls --meta {target}"},

	"target-busy":        {stageApply, "the target's nodes do not keep up: check their disks, CPU and limits.link_bytes_per_second"},
	"target-unreachable": {stageApply, "start the target's nodes that are down: pegasus cluster health --meta {target}"},
	"not-linked":         {stageApply, "nothing: the table's partitions learn of the link within seconds"},
	"clock-skew":         {stageApply, acceptClock},
	admin.LinkUnreported: {stageLog, "wait for a node that has just started, and start those that cluster health shows as down"},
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
	errcode.Splitting:    "nothing: the resync starts again once the table's partitions have split",
	errcode.Other:        "fix the reported error; the target's nodes must be able to reach the source's. The resync is retried automatically",
}

// cureOf is the cure for the partition that holds a link up.
func cureOf(r *admin.LinkReport) cure {
	if code := r.SyncFailure(); code != "" {
		return cure{stageSeed, cmp.Or(syncFixes[code], syncFixes[errcode.Other])}
	}
	return Cures[r.State]
}

// failbackFix is the cure for a link that has failed over.
func failbackFix(target *admin.Link) string {
	const failback = "once both clusters are up with the link applied: pegasus link failback {link} --meta {target}"
	if target.Stream == nil {
		return "swap from and to in the file, with direction: standby, mode: fresh and on_existing: merge. Then, " + failback
	}
	return failback
}

// diagnoseRoles finds what neither end sees alone: that one of them has forgotten a switch or a
// failover, because it was rebuilt or rolled back.
func diagnoseRoles(d *admin.Diagnosis, source, target *admin.Link) {
	standby := target.Stream != nil && source.ReadOnly+target.ReadOnly != ""
	switchFix := "choose one, for example: pegasus link switch {link} --to " + target.Remote + " --meta {source}"
	switch {
	case target.AwaitsFailback:
		d.Stage, d.What = stageApply, target.Remote+" took over, and has lost its state since, with the writes that it accepted meanwhile"
		d.Fix = DivergedChoices(*target, []string{"{target}"})
	case source.GivenUp != "" || source.AwaitsFailback || target.Stream == nil:
	case WritesRefused(*source) && target.Writable():
		d.Stage, d.What, d.Fix = StageWrite, "both clusters are set to accept writes, so the strict fence rejects them at "+target.Remote,
			"choose one, for example: pegasus link switch {link} --to "+source.Remote+" --meta {source}"
	case d.Stage != "":
	case !source.Writable() && !target.Writable():
		d.Stage, d.What, d.Fix = StageWrite, "neither cluster accepts writes", switchFix
	case standby && source.Writable() && target.Writable():
		d.Stage, d.What, d.Fix = StageWrite, "both clusters of a standby link accept writes", switchFix
	}
}

// DivergedChoices names the commands that restart a link. k is its part at the target, and metas
// are the addresses of the target's control plane.
func DivergedChoices(k admin.Link, metas []string) string {
	command := func(flag string) string {
		return fmt.Sprintf("pegasus link resolve %s %s --meta %s", k.Name, flag, strings.Join(metas, ","))
	}
	keep := "to keep the rows and copy them back to " + k.Remote
	if k.Stream == nil {
		keep = fmt.Sprintf("to keep the rows (to copy them back to %s, first apply the link with direction: standby, "+
			"mode: fresh and on_existing: merge)", k.Remote)
	}
	if k.Point != nil {
		keep += "; lost writes after the last consistent point are not among them"
	}
	return fmt.Sprintf("%s has lost rows, so the link has stopped and its target keeps them. Choose:\n"+
		"  %s:\n    %s\n  to DELETE the rows that %s does not have:\n    %s",
		k.Remote, keep, command("--keep"), k.Remote, command("--discard"))
}

// unfence says how clients may write again where a strict fence is closed.
func unfence(cluster string) string {
	return fmt.Sprintf("make the control plane of %s reachable from that of the source, and apply the link there too. If %s is lost and has not taken over, apply the link at the source with fence: best-effort",
		cluster, cluster)
}
