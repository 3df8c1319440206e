package diagnosis

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/closing"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// Wording says how the times and commands in texts are written.
type Wording struct {
	Stamp, StampMillis func(time.Time) string
	Metas              []string // if set, the commands in notes name the cluster with these addresses
}

// Notes describes a link's switchover state, write lease and consistent point.
func (w Wording) Notes(k admin.Link) []string {
	all := []string{w.turnText(k), w.roleText(k), w.pointText(k), w.stoppedText(k)}
	return slices.DeleteFunc(all, func(text string) bool { return text == "" })
}

// turnText describes the table's role, if a switchover or failover has changed the link.
func (w Wording) turnText(k admin.Link) string {
	if k.TurnedAt.IsZero() {
		return ""
	}
	at := " since " + w.Stamp(k.TurnedAt) + " (" + k.TurnWhy + ")"
	switch role := k.Roles(); role.Role {
	case admin.RoleWriter:
		return "serving" + at
	case admin.RoleRedirecting, admin.RoleAwaitsFailback:
		return "redirecting" + at + ": clients of this cluster are redirected to " + cmp.Or(role.Writer, k.Remote)
	default:
		return string(role.Role) + at
	}
}

// roleText describes the valid write lease of a strict fence.
func (w Wording) roleText(k admin.Link) string {
	if k.Role == nil || !k.Role.Serving || !k.Role.Holds {
		return ""
	}
	grantor := k.Remote
	if k.Witness != nil {
		grantor += " or witness " + k.Witness.Name
	}
	return "the fence is strict: " + grantor + " has granted the write lease until " + w.Stamp(k.Role.Until) + ", renewed every second"
}

// behindMS is the lag from which on a link is said to be behind. One that goes by consistent points is so by a cut and a step in any case.
func behindMS(k admin.Link) int64 {
	if k.Point != nil {
		return 30000
	}
	if k.Writable() { // its source may be a standby
		return 3000 + closing.StandbyEvery.Milliseconds()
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
	if p.Apart != "" {
		text += ", apart from group " + k.Group + " because " + p.Apart
	} else if p.Grouped {
		text += ", with group " + k.Group + " (cut " + p.Cut + ")"
	}
	if k.In != nil && (k.In.LagMS > behindMS(k) || p.At.IsZero()) && p.Waits != "" {
		text += "; " + p.Waits
	}
	return text
}

// HeldBack names the partition that is behind, and why: none where all run and keep up.
func HeldBack(k admin.Link, s *admin.LinkSide) string {
	w := s.Worst
	if w == nil || linkverdict.OnlyThrottled(s) || w.State == admin.LinkPaused || w.State == admin.LinkRunning && w.LagMS < behindMS(k) {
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
