package meta

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/basics/redact"
	"github.com/pegasuskv/pegasus/internal/basics/timetext"
)

// The event log records changes in the write that makes them (meta.M12). Most events follow from the
// staged rows; see changes.go.

const (
	// maxEventBytes bounds the text of an event, and maxEventsAtOnce the events of one write.
	maxEventBytes   = 1024
	maxEventsAtOnce = 32
)

// eventLog holds the newest admin.MaxEvents events.
type eventLog struct {
	list []admin.Event // oldest first
	// last has the newest event of each aspect, so that a new leader repeats none.
	last map[aspect]admin.Event
}

// aspect is a part of a node's or link's condition, named by the action that reports trouble with it.
type aspect struct{ subject, trouble string }

// The actions of events about such conditions.
const (
	nodeJoined, nodeDown, nodeUp = "joined", "down", "up"
	nodeRecovered                = "recovered"
	elected                      = "elected"
	nodeReloaded                 = "reloaded"
	linkLags, linkCaughtUp       = "lagging", "caught-up"
)

// aspects has the trouble of each kind and action.
var aspects = map[[2]string]string{
	{admin.EventNode, nodeJoined}: nodeDown, {admin.EventNode, nodeDown}: nodeDown, {admin.EventNode, nodeUp}: nodeDown,
	{admin.EventNode, admin.EventImpaired}: admin.EventImpaired, {admin.EventNode, nodeRecovered}: admin.EventImpaired,
	{admin.EventNode, nodeReloaded}:       nodeReloaded,
	{admin.EventNode, nodeDamaged}:        nodeDamaged,
	{"member", elected}:                   elected,
	{links.WitnessEvent, admin.AutoReady}: links.WitnessEvent, {links.WitnessEvent, admin.AutoNotReady}: links.WitnessEvent,
	{links.WitnessEvent, admin.AutoRefused}: links.WitnessEvent, {links.WitnessEvent, admin.AutoFailedOver}: links.WitnessEvent,
	{"link", "created"}: linkLags, {"link", linkLags}: linkLags, {"link", linkCaughtUp}: linkLags,
}

func (g *eventLog) add(e admin.Event) {
	g.list = append(g.list, e)
	g.list = g.list[max(0, len(g.list)-admin.MaxEvents):]
	if trouble := aspects[[2]string{e.Kind, e.Action}]; trouble != "" {
		g.last[aspect{e.Subject, trouble}] = e
	}
}

// event notes an event, which is written with the rows of tx.
func (tx *tx) event(kind, subject, action string, tables []string, format string, args ...any) {
	what := quote.Printable(redact.Secrets(fmt.Sprintf(format, args...)))
	if len(what) > maxEventBytes {
		what = strings.ToValidUTF8(what[:maxEventBytes], "") + "..."
	}
	tx.events = append(tx.events, admin.Event{
		Time: tx.now.UTC(), Kind: kind, Subject: redact.Secrets(subject), Action: action, Tables: tables, What: what, By: quote.Printable(tx.by),
	})
}

// storesEvents reports whether all members can load the rows of events.
func (s *state) storesEvents() bool { return s.version.Acknowledged >= metaapi.Version3 }

// stageEvents numbers the events of tx, and stages their rows in place of the oldest ones.
func (tx *tx) stageEvents() {
	tx.noteChanges()
	if most := maxEventsAtOnce * (1 + tx.joined); len(tx.events) > most {
		more := len(tx.events) - most
		tx.events = tx.events[:most]
		tx.events[most-1].What += fmt.Sprintf(", and %d more changes at the same time", more)
	}
	tx.noteEndingRefusals()
	kept := tx.state().events.list
	id := tx.now.UnixMicro() // so that ids also grow where events are not stored
	if len(kept) > 0 {
		id = max(id, kept[len(kept)-1].ID+1)
	}
	for i := range tx.events {
		e := &tx.events[i]
		e.ID = id + int64(i)
		if !tx.state().storesEvents() {
			continue
		}
		tx.stage(eventRow(e.ID), put(eventRow(e.ID), encodeRow(e)), func(*state) {})
		if oldest := len(kept) + i - admin.MaxEvents; oldest >= 0 {
			tx.delete(eventRow(kept[oldest].ID), func(*state) {})
		}
	}
}

// recordEvents shows the events of a tx that is durable.
func (l *leading) recordEvents(tx *tx) {
	for _, e := range tx.events {
		l.state.events.add(e)
		l.log.Info("event", "kind", e.Kind, "what", e.What, "by", e.By)
		l.refusals.recorded(e)
	}
	if len(tx.events) > 0 { // each change of a table or link has one
		l.observeStoredRefusals(tx.now)
	}
}

// reconcileEvents notes what no row shows: a new leader, and the condition of nodes and links.
func (l *leading) reconcileEvents(tx *tx) {
	self, leads := fmt.Sprint(l.opts.Self), fmt.Sprintf("node %d leads the control plane, in term %d", l.opts.Self, l.term)
	if l.state.events.last[aspect{self, elected}].What != leads {
		tx.event("member", self, elected, nil, "%s", leads)
	}
	for _, id := range l.state.nodeIDs() {
		seen := l.nodes.last(id)
		switch {
		case l.state.nodes[id].Removed || len(tx.events) >= maxEventsAtOnce/2: // the next pass has the rest
		case seen == nil && tx.now.Sub(l.state.events.last[aspect{fmt.Sprint(id), nodeDown}].Time) < l.opts.NodeTimeout: // it has just joined
		case !l.nodes.alive(id):
			tx.nodeIsDown(id, true)
		case seen.heard:
			tx.nodeIsDown(id, false)
			tx.noteCondition(id, &seen.hb)
		}
	}
	tx.noteFindings()
	l.reconcileRefusals(tx)
	if tx.now.Sub(l.since) < l.opts.NodeTimeout { // members have yet to answer
		return
	}
	if tx.now.Sub(l.linksJudged) >= judgeLinksEvery {
		l.linksJudged = tx.now
		l.described = nil
		for _, name := range sortedKeys(l.state.Links) {
			k := l.links.Status(l.state.Links[name], false)
			l.described = append(l.described, k)
			if k.Paused == "" && !k.PeerIsLost() && len(tx.events) < maxEventsAtOnce/2 {
				tx.noteLag(k)
			}
		}
	}
	members, removed := l.opts.Membership.Members()
	for _, m := range members {
		if l.state.nodes[m.Node] == nil && m.Role == MemberVoter && !slices.Contains(removed, m.Node) {
			tx.nodeIsDown(m.Node, m.Node != l.opts.Self && !l.nodes.memberAlive(m.Node))
		}
	}
}

const judgeLinksEvery = 5 * time.Second

// RecentLinks returns the status of all links as of the last seconds. It is empty on members that do not
// lead. The caller must not change it.
func (s *Service) RecentLinks() (list []admin.Link) {
	s.view(func(l *leading) outcome { list = l.described; return done })
	return list
}

// noteLag reports a recovery only well below the lag that it reports, so that a link cannot fill the log.
func (tx *tx) noteLag(k admin.Link) {
	var worst admin.LinkSide
	running := true
	for _, side := range []*admin.LinkSide{k.Out, k.In} {
		if side == nil {
			continue
		}
		running = running && side.State == admin.LinkRunning
		if side.LagMS >= worst.LagMS {
			worst = *side
		}
	}
	lag := time.Duration(worst.LagMS) * time.Millisecond
	switch lagged := tx.state().events.last[aspect{k.Name, linkLags}].Action == linkLags; {
	case !lagged && lag > admin.StalledLag:
		tx.event("link", k.Name, linkLags, []string{k.Table}, "link %s is %s, and lags by %s", k.Name, worst.State, lag.Round(time.Second))
	case lagged && running && lag < admin.StalledLag/3:
		tx.event("link", k.Name, linkCaughtUp, []string{k.Table}, "link %s has caught up", k.Name)
	}
}

func (tx *tx) nodeIsDown(id keys.NodeID, down bool) {
	node := fmt.Sprint(id)
	switch last := tx.state().events.last[aspect{node, nodeDown}]; {
	case down && last.Action != nodeDown && !tx.l.nodes.behindCut(id):
		tx.event(admin.EventNode, node, nodeDown, nil, "node %d is down: it has not been heard for at least %s", id, tx.l.opts.NodeTimeout)
	case !down && last.Action == nodeDown:
		tx.event(admin.EventNode, node, nodeUp, nil, "node %d is up again, %s after it was found down", id, tx.now.Sub(last.Time).Round(time.Second))
	}
}

func diskFull(hb *metaapi.Heartbeat) bool {
	return errcode.OfCondition(hb.ImpairedCode, hb.Impaired) == errcode.DiskFull
}

func (tx *tx) noteCondition(id keys.NodeID, hb *metaapi.Heartbeat) {
	node, last := fmt.Sprint(id), tx.state().events.last
	news := func(action, what string) {
		before := len(tx.events)
		tx.event(admin.EventNode, node, action, nil, "node %d %s", id, what)
		if tx.events[before].What == last[aspect{node, action}].What {
			tx.events = tx.events[:before]
		} else if action == admin.EventImpaired && diskFull(hb) {
			tx.events[before].Code = admin.CodeDiskFull
		}
	}
	if hb.Impaired != "" {
		news(admin.EventImpaired, "cannot lead partitions: "+hb.Impaired)
	} else if before := last[aspect{node, admin.EventImpaired}]; before.Action == admin.EventImpaired {
		_, why, _ := strings.Cut(before.What, ": ")
		news(nodeRecovered, "can lead partitions again; it had reported: "+why)
	}
	if hb.Reloaded != "" {
		news(nodeReloaded, "reloaded its configuration "+hb.Reloaded)
	}
}

func apiEvents(l *leading, r *http.Request) (admin.EventList, outcome) {
	var since time.Time
	if text := r.FormValue("since"); text != "" {
		var err error
		if since, err = timetext.Time(text, timetext.Options{Zone: time.UTC, Now: l.opts.Now()}); err != nil {
			return admin.EventList{}, failed(wire.ErrInvalidParameters, "since: %v", err)
		}
	}
	var after, limit int64
	for name, into := range map[string]*int64{"after": &after, "limit": &limit} {
		var err error
		if *into, err = strconv.ParseInt(cmp.Or(r.FormValue(name), "0"), 10, 64); err != nil || *into < 0 {
			return admin.EventList{}, failed(wire.ErrInvalidParameters, "%s %q: want a whole number, 0 or more", name, r.FormValue(name))
		}
	}
	table, out := r.FormValue("table"), admin.EventList{Events: []admin.Event{}, Stored: l.state.storesEvents()}
	for _, e := range slices.Backward(l.state.events.list) {
		if e.ID <= after || e.Time.Before(since) || table != "" && !slices.Contains(e.Tables, table) {
			continue
		}
		if out.More = limit > 0 && int64(len(out.Events)) == limit; out.More {
			break
		}
		out.Events = append(out.Events, e)
	}
	slices.Reverse(out.Events)
	return out, done
}
