package diagnosis

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Wording says how the times and commands in texts are written.
type Wording struct {
	Stamp, StampMillis func(time.Time) string
	Metas              []string // if set, the commands in notes name the cluster with these addresses
}

// metaFlag returns what makes a command go to a cluster, or "" without addresses.
func metaFlag(metas []string) string {
	if len(metas) == 0 {
		return ""
	}
	return " --meta " + strings.Join(metas, ",")
}

// Notes describes a link's switchover state, fence, credentials, clock and consistent point.
func (w Wording) Notes(k admin.Link) []string {
	all := []string{w.turnText(k), w.roleText(k), credentialsText(k), w.clockText(k), w.pointText(k), w.stoppedText(k)}
	return slices.DeleteFunc(all, func(text string) bool { return text == "" })
}

// turnText says who serves the table's clients, where somebody has turned that.
func (w Wording) turnText(k admin.Link) string {
	at := " since " + w.Stamp(k.TurnedAt) + " (" + k.TurnWhy + ")"
	text, meta := "", metaFlag(w.Metas)
	switchTo := "pegasus link switch " + k.Name + " --to " + k.Remote + meta
	switch k.Turn {
	case admin.TurnLeaving:
		text = "draining" + at + ": a switchover is running, and neither cluster accepts writes. " +
			"See pegasus job ls" + meta + ", or: " + switchTo
	case admin.TurnLeft:
		text = "drained" + at + ": " + k.Remote + " has all writes and is about to take over. If it does not: " + switchTo
	case admin.TurnGone:
		text = "redirecting" + at + ": clients of this cluster are redirected to " + k.Remote
	case admin.TurnServing:
		text = "serving" + at
	}
	if k.GivenUp != "" {
		text += "; " + k.Remote + " is fenced off after a failover. Once it is back: pegasus link failback " + k.Name + meta
	}
	return strings.TrimPrefix(text, "; ")
}

// WritesRefused says whether a strict fence has clients' writes refused.
func WritesRefused(k admin.Link) bool { return k.Role != nil && k.Role.Serving && !k.Role.Holds }

// roleText says what a strict fence does to clients' writes.
func (w Wording) roleText(k admin.Link) string {
	grantor, remedy := k.Remote, ""
	if k.Witness != nil {
		grantor, remedy = k.Remote+" or witness "+k.Witness.Name, ": see pegasus site status"
	}
	switch {
	case k.Role == nil || !k.Role.Serving:
		return ""
	case k.Role.Holds:
		return "the fence is strict: " + grantor + " has granted the write lease until " + w.Stamp(k.Role.Until) + ", renewed every second"
	case k.Role.Until.IsZero():
		return "CLIENT WRITES ARE REJECTED: the fence is strict, and " + grantor + " has not granted the write lease" + remedy
	}
	return "CLIENT WRITES ARE REJECTED since " + w.Stamp(k.Role.Until) + ": the fence is strict, and " + grantor + " has not granted the write lease" + remedy
}

// credentialsText says that the other cluster does not let this one's nodes in.
func credentialsText(k admin.Link) string {
	if k.CredentialsRefused == "" {
		return ""
	}
	return "CREDENTIALS ARE REFUSED by " + k.Remote + ", so resyncs and switchovers fail, and this cluster would not " +
		"learn of a failover: " + k.CredentialsRefused
}

// behindMS is the lag from which on a link is said to be behind. One that goes by consistent points is so by a cut and a step in any case.
func behindMS(k admin.Link) int64 {
	if k.Point != nil {
		return 30000
	}
	return 5000
}

// pointText says at which consistent point a target is.
func (w Wording) pointText(k admin.Link) string {
	p := k.Point
	if p == nil {
		return ""
	}
	text := "the table has not reached a consistent point yet"
	if !p.At.IsZero() {
		text = "consistent point " + w.StampMillis(p.At)
	}
	if !p.To.IsZero() {
		text += ", advancing to " + w.StampMillis(p.To)
	}
	if k.In != nil && (k.In.LagMS > behindMS(k) || p.At.IsZero()) && p.Waits != "" {
		text += "; " + p.Waits
	}
	return text
}

// HeldBack names the partition that is behind, and why: none where all run and keep up.
func HeldBack(k admin.Link, s *admin.LinkSide) string {
	w := s.Worst
	if w == nil || OnlyThrottled(s) || w.State == admin.LinkPaused || w.State == admin.LinkRunning && w.LagMS < behindMS(k) {
		return "-"
	}
	text := "partition " + strconv.Itoa(int(w.Partition))
	if w.Node != 0 {
		text += " on node " + strconv.Itoa(int(w.Node))
	}
	switch {
	case w.Why != "":
		text += ": " + w.Why
	case w.State == admin.LinkRunning && s == k.In && k.Point != nil && k.Point.To.IsZero():
		text += ": waiting for the next consistent cut; a lag of up to cut_every is normal"
	case w.State == admin.LinkRunning && s == k.In && (w.Unread || w.QueuedBytes > 0):
		text += ": it is applying a backlog"
	case w.State == admin.LinkRunning && s == k.In: // nothing is wrong here
		text += ": no new records arrive; check the link at " + k.Remote
	case w.State == admin.LinkRunning:
		text += ": Kafka has not confirmed its records yet"
	}
	return text
}

// Paused says who paused a link and when, or is "-".
func (w Wording) Paused(k admin.Link) string {
	if k.Paused == "" {
		return "-"
	}
	return k.Paused + " (" + w.Stamp(k.PausedAt) + ")"
}
