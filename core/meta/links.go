package meta

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// link is the row of this cluster's part of a link. Raw JSON in it belongs to the feature.
type link struct {
	admin.LinkPart
	linkKept
}

// linkKept is the link state that the control plane owns. Applying a configuration does not set it.
type linkKept struct {
	TableID     int32  `json:"table_id,omitempty"`
	Paused      string `json:"paused,omitempty"` // who paused it and why
	PausedUnix  int64  `json:"paused_unix,omitempty"`
	CreatedUnix int64  `json:"created_unix,omitempty"`
	ChangedUnix int64  `json:"changed_unix,omitempty"`

	Turn     metaapi.Turn `json:"turn,omitempty"`     // switchover state, "" = as configured
	TurnWhy  string       `json:"turn_why,omitempty"` // who set Turn and why
	TurnUnix int64        `json:"turn_unix,omitempty"`
	TurnRun  string       `json:"turn_run,omitempty"` // id of the switchover that is draining the table
	// GivenUp says who fenced off the other cluster and why, "" = it is not fenced off. Nothing from
	// a fenced-off cluster is applied, except to finish a step to a consistent point.
	GivenUp string `json:"given_up,omitempty"`
	// GivenUps is the number of this cluster's latest failover: a unix time that only grows.
	GivenUps int64 `json:"given_ups,omitempty"`
	// Repeats are the earlier numbers of a failover that was repeated, newest first.
	Repeats []int64 `json:"repeats,omitempty"`
	// Yield is the other cluster's GivenUps at this cluster's last failback. See metaapi.Inbound.
	Yield int64 `json:"yield,omitempty"`
	// Withdrawn is metaapi.Inbound.Withdrawn.
	Withdrawn bool `json:"withdrawn,omitempty"`
	// Reverted lists the other cluster's latest failovers that were failed back. Comparing with Yield
	// is not enough: that cluster's numbers fall if it loses its disks after its clock was ahead.
	Reverted []int64 `json:"reverted,omitempty"`
	// Owed is the other cluster's latest known failover. Until this cluster has failed back, it
	// applies nothing from the other, because that would mix the two histories.
	Owed int64 `json:"owed,omitempty"`
	// LongestRoleMS is the largest RoleMS so far: the other cluster may still hold such a lease.
	LongestRoleMS int64 `json:"longest_role_ms,omitempty"`
	// Enrolment is a new number whenever the link is given another witness; see writelease.W2.
	Enrolment int64 `json:"enrolment,omitempty"`
	// PeerTerms is what the other cluster last said of a link with a witness; see writelease.W5.
	PeerTerms *admin.LeaseTerms `json:"peer_terms,omitempty"`
	// Seed numbers the latest initial sync or resync that the link requires. See metaapi.Inbound.
	Seed int64 `json:"seed,omitempty"`
	// Resolution is an operator's decision. It is valid only for the resync numbered ResolutionSeed.
	Resolution     metaapi.Resolution `json:"resolution,omitempty"`
	ResolutionSeed int64              `json:"resolution_seed,omitempty"`
	// DecidedFor is the source history for which the newest decision to remove rows was made: a
	// discard, a failback, or on_existing. nil = the nodes have yet to bind it.
	DecidedFor *admin.SourceHistory `json:"decided_for,omitempty"`

	// Point is the consistent point that the table is advancing to, or last reached. PointBefore is
	// the time of the previous point, 0 = the table was not consistent. Finished means that the
	// source is fenced off and the last step has ended; PointBefore is then the table's final point.
	Point       *metaapi.LinkPoint `json:"point,omitempty"`
	PointBefore uint64             `json:"point_before,omitempty"`
	Finished    bool               `json:"finished,omitempty"`
}

// linksBody is an admin.LinkSet whose links may also have the fields of linkKept, which are ignored.
type linksBody struct {
	admin.LinkSet
	Links []link `json:"links"`
}

// maxRole bounds the write lease link.RoleMS, which a failover must wait out.
const maxRole = time.Hour

// maxLinks bounds the links of a cluster, and its remotes.
const maxLinks = 1000

// linksOf lists the links of a table by name.
func (s *state) linksOf(table int32) (names []string) {
	for name, k := range s.links {
		if k.TableID == table {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// linkEdit is a pending change of links: the resulting rows, and a description of the changes.
type linkEdit struct {
	tx      *tx
	remotes map[string]*admin.Remote
	links   map[string]*link
	touched map[int32]bool           // tables whose links change
	fed     map[int32]*metaapi.Table // tables whose feeds change, with the changes applied
	changes []admin.LinkChange
	last    uint32              // the highest number assigned; see number
	removed []admin.RemovedLink // the new settings.RemovedLinks, nil if unchanged
}

func (tx *tx) editLinks() *linkEdit {
	st := tx.state()
	return &linkEdit{
		tx: tx, remotes: maps.Clone(st.remotes), links: maps.Clone(st.links), touched: map[int32]bool{}, changes: []admin.LinkChange{},
		fed: map[int32]*metaapi.Table{}, last: max(st.settings.LastGeneration, tx.lastGeneration),
	}
}

func (e *linkEdit) note(kind, name, action, what string) {
	e.changes = append(e.changes, admin.LinkChange{Kind: kind, Name: name, Action: action, What: what})
}

// applyLinks atomically adds or changes remotes, links and feeds, with their table descriptors.
func (tx *tx) applyLinks(q *linksBody) (any, outcome) {
	e := tx.editLinks()
	for i := range q.Remotes {
		if out := e.putRemote(&q.Remotes[i]); !out.ok() {
			return nil, out
		}
	}
	for i := range q.Links {
		if out := e.putLink(q.Links[i]); !out.ok() {
			return nil, out
		}
		e.decide(q.Links[i].Name, q.DecidedFor)
	}
	for i := range q.Feeds {
		if slices.ContainsFunc(q.Feeds[:i], func(o admin.FeedPart) bool { return o.Name == q.Feeds[i].Name }) {
			return nil, failed(wire.ErrInvalidParameters, "feed %q is named twice", q.Feeds[i].Name)
		}
		if out := e.putFeed(&q.Feeds[i]); !out.ok() {
			return nil, out
		}
	}
	if len(e.links) > maxLinks || len(e.remotes) > maxLinks {
		return nil, failed(wire.ErrInvalidParameters, "%d links and %d remote clusters: at most %d each", len(e.links), len(e.remotes), maxLinks)
	}
	out := e.finish(q.DryRun)
	return admin.ChangeList{Changes: e.changes}, out
}

func (e *linkEdit) putRemote(r *admin.Remote) outcome {
	compact(&r.Config)
	if out := e.checkRemote(r); !out.ok() {
		return out
	}
	old := e.remotes[r.Name]
	switch {
	case old == nil:
		e.note("remote", r.Name, "add", fmt.Sprintf("id %d at %s", r.ID, strings.Join(r.Meta, ", ")))
	case !slices.Equal(old.Meta, r.Meta):
		e.note("remote", r.Name, "change", fmt.Sprintf("addresses %s, were %s", strings.Join(r.Meta, ", "), strings.Join(old.Meta, ", ")))
	case !bytes.Equal(old.Config, r.Config):
		e.note("remote", r.Name, "change", "connection settings")
	default:
		return done
	}
	e.remotes[r.Name] = r
	return done
}

// checkRemote validates a remote. Its id must be unique, or rows would be attributed to the wrong
// cluster.
func (e *linkEdit) checkRemote(r *admin.Remote) outcome {
	self := e.tx.state().cluster.ID
	switch {
	case checkLinkName(r.Name) != nil:
		return failed(wire.ErrInvalidParameters, "remote cluster: %v", checkLinkName(r.Name))
	case r.ID < 1 || r.ID > 127:
		return failed(wire.ErrInvalidParameters, "remote cluster %q: id %d, want 1 to 127", r.Name, r.ID)
	case r.ID == self:
		return failed(wire.ErrInvalidParameters, "remote cluster %q: id %d is this cluster's own", r.Name, r.ID)
	case len(r.Meta) == 0:
		return failed(wire.ErrInvalidParameters, "remote cluster %q: no addresses of its control plane", r.Name)
	}
	for _, a := range r.Meta {
		if _, _, err := net.SplitHostPort(a); err != nil {
			return failed(wire.ErrInvalidParameters, "remote cluster %q: address %q is not HOST:PORT", r.Name, a)
		}
	}
	for _, name := range sortedKeys(e.remotes) {
		if o := e.remotes[name]; o.ID == r.ID && name != r.Name {
			return failed(wire.ErrInvalidState, "remote cluster %q: id %d belongs to %q, and rows of the two could not be told apart. If %q is another name for the same cluster, or none of its rows remain, run pegasus link forget %s",
				r.Name, r.ID, name, name, name)
		}
	}
	if old := e.remotes[r.Name]; old != nil && old.ID != r.ID {
		return failed(wire.ErrInvalidState, "remote cluster %q is known with id %d, not %d: a cluster's id never changes", r.Name, old.ID, r.ID)
	}
	return done
}

func (e *linkEdit) putLink(k link) outcome {
	k.linkKept = linkKept{}
	compact(&k.Spec)
	if k.Stream != nil {
		compact(&k.Stream.Config)
	}
	if k.Inbound != nil {
		compact(&k.Inbound.Config)
	}
	if k.Witness != nil {
		compact(&k.Witness.Config)
	}
	if out := e.checkLink(&k); !out.ok() {
		return out
	}
	t, out := e.tx.named(k.Table)
	if !out.ok() {
		return failed(out.code, "link %q: %s", k.Name, out.hint)
	}
	old := e.links[k.Name]
	if old != nil && old.Turn == metaapi.TurnServing && old.GivenUp == "" && old.Stream != nil && k.Stream == nil {
		return failed(wire.ErrInvalidState, "link %q: this cluster accepts the table's writes, and would stop duplicating them: "+
			"first run pegasus link switch %s --to %s", k.Name, k.Name, old.Remote)
	}
	if old != nil {
		k.linkKept = old.linkKept
	} else {
		k.CreatedUnix = e.tx.now.Unix()
	}
	k.TableID, k.ChangedUnix, k.LongestRoleMS = t.ID, e.tx.now.Unix(), max(k.LongestRoleMS, k.RoleMS)
	if k.Inbound != nil && (old == nil || old.Inbound == nil) {
		k.Seed = e.firstSeed(t, &k)
	}
	if k.Witness != nil && (old == nil || old.Witness == nil || old.Witness.ID != k.Witness.ID) {
		k.Enrolment = e.number()
	}
	if old == nil {
		what := fmt.Sprintf("table %s, %s", k.Table, k.ways())
		if k.ReadOnly != "" {
			what += "; read-only for clients here"
		}
		e.note("link", k.Name, "add", what)
	} else {
		what := old.differs(&k)
		if what == "" {
			return done
		}
		if k.Inbound == nil || old.Inbound == nil || old.Remote != k.Remote || old.Inbound.Source != k.Inbound.Source {
			k.Point, k.PointBefore, k.Resolution = nil, 0, ""
		}
		if k.ReadOnly != old.ReadOnly { // clients may write rows that the decision did not cover
			k.Resolution = ""
		}
		e.note("link", k.Name, "change", what)
		e.touched[old.TableID] = true
	}
	e.links[k.Name] = &k
	e.touched[k.TableID] = true
	return done
}

// firstSeed returns the sync number that a new link starts with. Normally that is a new one: an
// earlier link of that name may have been removed because its data was bad. A link that only a
// rebuild of the control plane has lost resumes, unless it was paused: its source may be fenced
// off.
func (e *linkEdit) firstSeed(t *metaapi.Table, k *link) int64 {
	i := slices.IndexFunc(t.Inbound, func(in metaapi.Inbound) bool { return in.Link == k.Name && in.Cluster == e.remotes[k.Remote].ID })
	if i >= 0 && e.tx.state().links[k.Name] == nil && t.Inbound[i].Paused == "" {
		return t.Inbound[i].Seed
	}
	return e.number()
}

// number returns a new sync number or stream generation, above all earlier ones. It is at least the
// unix time, because a rebuilt control plane does not know the numbers of removed links.
func (e *linkEdit) number() int64 {
	e.last = max(e.last+1, uint32(max(0, e.tx.now.Unix())))
	return int64(e.last)
}

func (e *linkEdit) checkLink(k *link) outcome {
	switch _, _, feed := e.tx.state().feedNamed(k.Name); {
	case feed.ok():
		return failed(wire.ErrInvalidState, "link %q: a feed has this name: choose another", k.Name)
	case checkLinkName(k.Name) != nil:
		return failed(wire.ErrInvalidParameters, "link: %v", checkLinkName(k.Name))
	case e.remotes[k.Remote] == nil:
		return failed(wire.ErrInvalidParameters, "link %q: there is no remote cluster %q", k.Name, k.Remote)
	case k.Stream == nil && k.Inbound == nil:
		return failed(wire.ErrInvalidParameters, "link %q neither publishes nor receives anything here", k.Name)
	case k.Stream != nil && (k.Stream.Name == "" || k.Stream.RetainSeconds < 0):
		return failed(wire.ErrInvalidParameters, "link %q: a stream needs a name and a retention of 0 seconds or more", k.Name)
	case k.Stream != nil && !cutsWell(k.Stream.CutEveryMS):
		return failed(wire.ErrInvalidParameters, "link %q: %s", k.Name, cutsBadly)
	case k.Inbound != nil && k.Inbound.Source == "":
		return failed(wire.ErrInvalidParameters, "link %q: the inbound side needs a source", k.Name)
	case k.RoleMS < 0 || k.RoleMS > maxRole.Milliseconds():
		return failed(wire.ErrInvalidParameters, "link %q: write lease of %d ms, want 0 to %d", k.Name, k.RoleMS, maxRole.Milliseconds())
	}
	return e.checkWitness(k)
}

// compact normalizes JSON to the form that it has after being stored, so that it can be compared.
func compact(raw *json.RawMessage) {
	var b bytes.Buffer
	if len(*raw) > 0 && json.Compact(&b, *raw) == nil { // valid, since the request body was decoded
		*raw = b.Bytes()
	}
}

// checkLinkName validates the name of a link or remote cluster.
func checkLinkName(name string) error {
	const chars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"
	if name == "" || len(name) > maxNameBytes || strings.Trim(name, chars) != "" || strings.Trim(name, ".") == "" {
		return fmt.Errorf("name %q: want 1 to %d letters, digits, dots, dashes and underscores", name, maxNameBytes)
	}
	return nil
}

// ways describes the link's direction.
func (k *link) ways() string {
	switch {
	case k.Stream != nil && k.Inbound != nil:
		return "both ways with " + k.Remote
	case k.Stream != nil:
		return "to " + k.Remote
	}
	return "from " + k.Remote
}

// differs describes the changes from k to n, or returns "".
func (k *link) differs(n *link) string {
	var list []string
	add := func(differs bool, what string) {
		if differs {
			list = append(list, what)
		}
	}
	add(k.Table != n.Table || k.TableID != n.TableID, fmt.Sprintf("table %s, was %s", n.Table, k.Table))
	add(k.ways() != n.ways(), n.ways()+", was "+k.ways())
	if a, b := k.Stream, n.Stream; a != nil && b != nil {
		add(a.Name != b.Name, fmt.Sprintf("stream %s, was %s", b.Name, a.Name))
		add(a.Name == b.Name && a.Carries != b.Carries, "the filter changes: the target will resync")
		add(a.RetainBytes != b.RetainBytes || a.RetainSeconds != b.RetainSeconds, "log retention")
		add(a.CutEveryMS != b.CutEveryMS, "interval of consistent cuts")
	}
	add(k.Enrolment != n.Enrolment, "enrol the witness")
	if len(list) == 0 {
		before, _ := json.Marshal([]any{k.Stream, k.Inbound, k.ReadOnly, k.RemoteTable, k.RoleMS, k.Spec, k.Group, k.Witness})
		after, _ := json.Marshal([]any{n.Stream, n.Inbound, n.ReadOnly, n.RemoteTable, n.RoleMS, n.Spec, n.Group, n.Witness})
		add(!bytes.Equal(before, after), "settings")
	}
	return strings.Join(list, "; ")
}

// finish derives the descriptors of the affected tables and, unless dryRun, stages all changes.
func (e *linkEdit) finish(dryRun bool) outcome {
	var tables []*metaapi.Table
	for _, id := range slices.Sorted(maps.Keys(e.touched)) {
		t := e.table(id)
		if t == nil {
			continue
		}
		next, out := e.derive(t)
		if !out.ok() {
			return out
		}
		tables = append(tables, next)
	}
	if !dryRun {
		e.stage(tables)
	}
	return done
}

func (e *linkEdit) stage(tables []*metaapi.Table) {
	tx, st := e.tx, e.tx.state()
	for _, name := range sortedKeys(e.remotes) {
		if r := e.remotes[name]; st.remotes[name] != r {
			tx.putRemote(r)
		}
	}
	for _, name := range sortedKeys(e.links) {
		if k := e.links[name]; st.links[name] != k {
			tx.putLink(k)
			if old := st.links[name]; old == nil || old.RoleMS == 0 { // the link needed no write lease until now
				tx.l.leases.begin(k, tx.now)
			}
		}
	}
	for _, name := range sortedKeys(st.links) {
		if e.links[name] == nil {
			tx.delete(linkRow(name), func(st *state) { delete(st.links, name) })
		}
	}
	for _, t := range tables {
		tx.putTable(t)
	}
	if e.last != st.settings.LastGeneration || e.removed != nil {
		set := st.settings
		if set.LastGeneration = e.last; e.removed != nil {
			set.RemovedLinks = e.removed
		}
		tx.putSettings(set)
		tx.lastGeneration = e.last
	}
	for _, c := range e.changes {
		tx.l.log.Info("links: "+c.Action+" "+c.Kind, "name", c.Name, "what", c.What)
	}
}

// derive returns a copy of t with the fields that follow from its links. Linked stays set when the
// last link is removed: without tombstones, a returning peer would resurrect deleted rows.
func (e *linkEdit) derive(t *metaapi.Table) (*metaapi.Table, outcome) {
	next := *t
	next.Streams, next.Inbound, next.ReadOnly, next.Turn, next.NeedsRole = unlinked(t), nil, "", "", false
	users := map[string][]*link{}   // by stream
	received := map[string]string{} // by remote: the link
	writable := false
	for _, name := range sortedKeys(e.links) {
		k := e.links[name]
		if k.TableID != t.ID {
			continue
		}
		next.Linked = true
		writable = writable || k.ReadOnly == "" || k.Turn == metaapi.TurnServing
		next.ReadOnly = cmp.Or(next.ReadOnly, k.ReadOnly)
		next.NeedsRole = next.NeedsRole || k.needsRole()
		if k.Turn == metaapi.TurnGone {
			next.Turn = metaapi.TurnGone
		} else if k.Turn.Leaves() && next.Turn == "" {
			next.Turn = metaapi.TurnLeaving
		}
		if k.Stream != nil {
			users[k.Stream.Name] = append(users[k.Stream.Name], k)
		}
		if k.Inbound == nil {
			continue
		}
		if other := received[k.Remote]; other != "" { // a row missing from one source table would count as deleted
			return nil, failed(wire.ErrInvalidState, "link %q: table %q already receives a table of %s by link %q, and can receive only one from each cluster", name, t.Name, k.Remote, other)
		}
		received[k.Remote] = name
		in := metaapi.Inbound{Link: name, Cluster: e.remotes[k.Remote].ID, Paused: k.Paused, Config: k.Inbound.Config, Yield: k.Yield, Seed: k.Seed}
		in.Resolution, in.Withdrawn = k.resolution(), k.Withdrawn
		switch {
		case k.finishing():
			in.Paused = "" // finish the step even if paused, or the table would stay inconsistent
		case k.GivenUp != "":
			in.Paused = "cluster " + k.Remote + " was fenced off: " + k.GivenUp
		case k.Owed > k.Yield:
			in.Paused = "cluster " + k.Remote + " took over while this cluster was unreachable; a failback rolls back the writes that it never received: pegasus link failback " + name
		}
		next.Inbound = append(next.Inbound, in)
	}
	if writable {
		next.ReadOnly = ""
	}
	if next.Turn != "" {
		next.ReadOnly = "writes are moving, or have moved, to another cluster: see pegasus link status"
	}
	for _, name := range sortedKeys(users) {
		s, out := e.stream(t, name, users[name])
		if !out.ok() {
			return nil, out
		}
		next.Streams = append(next.Streams, s)
	}
	sortStreams(next.Streams)
	return &next, done
}

// stream merges the settings of the links that share a stream. It has their longest retention and
// shortest cut interval, and is paused only if all of them are.
func (e *linkEdit) stream(t *metaapi.Table, name string, users []*link) (metaapi.Stream, outcome) {
	first := users[0]
	s := metaapi.Stream{
		Name: name, Carries: first.Stream.Carries, Paused: first.Paused, RetainBytes: first.Stream.RetainBytes, RetainSeconds: first.Stream.RetainSeconds,
		CutEveryMS: first.Stream.CutEveryMS, Config: first.Stream.Config,
	}
	for _, k := range users[1:] {
		if k.Stream.Carries != first.Stream.Carries || !bytes.Equal(k.Stream.Config, first.Stream.Config) {
			return s, failed(wire.ErrInvalidParameters, "links %q and %q publish table %q to %s with different settings: they share that stream, so give both the same settings",
				first.Name, k.Name, t.Name, name)
		}
		if k.Paused == "" {
			s.Paused = ""
		}
		s.RetainBytes = longest(s.RetainBytes, k.Stream.RetainBytes)
		s.RetainSeconds = longest(s.RetainSeconds, k.Stream.RetainSeconds)
		s.CutEveryMS = oftenest(s.CutEveryMS, k.Stream.CutEveryMS)
	}
	s.Generation = e.generation(t, &s)
	return s, done
}

// longest returns the larger of two limits, where 0 means unlimited.
func longest[T cmp.Ordered](a, b T) (none T) {
	if a == none || b == none {
		return none
	}
	return max(a, b)
}

// generation returns the stream's current generation, or a new one if the stream is new or its
// filter has changed.
func (e *linkEdit) generation(t *metaapi.Table, s *metaapi.Stream) uint32 {
	i := slices.IndexFunc(t.Streams, func(o metaapi.Stream) bool { return o.Name == s.Name })
	if i >= 0 && t.Streams[i].Carries == s.Carries {
		return t.Streams[i].Generation
	}
	generation := uint32(e.number())
	action, what := "add", "publish "+s.Name
	if i >= 0 {
		action, what = "change", "publish "+s.Name+" from the beginning, in a new generation"
	}
	e.note("table", t.Name, action, what)
	return generation
}

// linkNamed finds a link.
func (s *state) linkNamed(name string) (*link, outcome) {
	if k := s.links[name]; k != nil {
		return k, done
	}
	if _, _, feed := s.feedNamed(name); feed.ok() {
		return nil, failed(wire.ErrObjectNotFound, "there is no link %q: it is a change feed, and this needs a link between clusters", name)
	}
	return nil, failed(wire.ErrObjectNotFound, "there is no link %q", name)
}

// pauseLink pauses this cluster's part of a link, or resumes it if by is "".
func (tx *tx) pauseLink(name, by string) outcome {
	old, out := tx.l.state.linkNamed(name)
	if !out.ok() || (old.Paused == "") == (by == "") {
		return out
	}
	k := *old
	k.Paused, k.PausedUnix = by, 0
	action := "resume"
	if by != "" {
		k.PausedUnix, action = tx.now.Unix(), "pause"
	}
	e := tx.editLinks()
	e.links[name] = &k
	e.touched[k.TableID] = true
	e.note("link", name, action, by)
	return e.finish(false)
}

// turnLink changes a link's switchover state.
func (tx *tx) turnLink(name string, q *admin.TurnQuery) outcome {
	old, out := tx.l.state.linkNamed(name)
	switch {
	case !out.ok() || old.Turn == q.Turn && old.Owed >= q.Owed && (q.Turn != metaapi.TurnLeaving || old.TurnRun == q.Run):
		return out
	case q.Owed > 0 && old.GivenUp != "" && old.GivenUps > q.Owed: // this cluster's own failover is newer
		return done
	case !slices.Contains(metaapi.AnyTurn, q.Turn):
		return failed(wire.ErrInvalidParameters, "turn %q: want leaving, left, gone or serving", q.Turn)
	case old.Turn == metaapi.TurnLeaving && q.Turn != metaapi.TurnLeaving && q.Run != "" && q.Run != old.TurnRun:
		return failed(wire.ErrInvalidState, "another switchover of link %q has started since (%s) and is in progress", name, old.TurnWhy)
	case !slices.Contains(q.If, old.Turn) && old.Turn != q.Turn:
		return failed(wire.ErrInvalidState, "link %q is %s here since %s (%s): another switchover or failover has changed it", name, cmp.Or(string(old.Turn), "as it was applied"),
			time.Unix(old.TurnUnix, 0).UTC().Format(time.DateTime), old.TurnWhy)
	case q.Turn == metaapi.TurnServing && old.finishing():
		return failed(wire.ErrInvalidState, "link %q: the table has not reached its consistent point: %s. If it cannot, apply the link with mode: fresh", name, tx.l.links.pointOf(old).waits)
	case q.Turn == metaapi.TurnServing && old.GivenUp != "" && tx.l.leases.grantedFor(old, tx.now) > 0:
		return failed(wire.ErrInvalidState, "link %q has a strict fence, and the write lease of cluster %q lasts another %s: retry after that",
			name, old.Remote, tx.l.leases.grantedFor(old, tx.now).Round(time.Millisecond))
	}
	e := tx.editLinks()
	k := *old
	k.Turn, k.TurnRun, k.TurnUnix, k.TurnWhy, k.Owed = q.Turn, q.Run, tx.now.Unix(), attribution(q.By, q.Why), max(k.Owed, q.Owed)
	if q.Owed > 0 {
		e.hearAgain(&k)
	}
	if q.Turn == metaapi.TurnServing && old.Turn != metaapi.TurnLeaving { // not a switchover that is undone
		tx.l.leases.site(name).TookOver()
	}
	return e.change(&k, "turn", cmp.Or(string(q.Turn), "as applied")+", "+k.TurnWhy)
}

// hearAgain lifts the fence on the other cluster. It requires a new resync, which supersedes any
// requested before.
func (e *linkEdit) hearAgain(k *link) {
	if k.GivenUp != "" {
		k.GivenUp, k.Repeats, k.Finished, k.Seed = "", nil, false, e.number()
	}
}

// changeLink stages a link whose linkKept has changed, with its table's descriptor.
func (tx *tx) changeLink(k *link, action, what string) outcome {
	return tx.editLinks().change(k, action, what)
}

func (e *linkEdit) change(k *link, action, what string) outcome {
	e.links[k.Name] = k
	e.touched[k.TableID] = true
	e.note("link", k.Name, action, what)
	return e.finish(false)
}

// seedLink requests a resync of a link, in addition to its normal stream.
func (tx *tx) seedLink(name string, q *admin.Because) outcome {
	old, out := tx.l.state.linkNamed(name)
	switch {
	case !out.ok():
		return out
	case old.Inbound == nil:
		return failed(wire.ErrInvalidState, "link %q does not write to this cluster: run the command at its target", name)
	}
	e := tx.editLinks()
	k := *old
	k.Seed = e.number()
	return e.change(&k, "seed", attribution(q.By, q.Why))
}

// attribution formats who requested a change, and why.
func attribution(by, why string) string {
	return strings.TrimSuffix(cmp.Or(by, "an operator")+": "+why, ": ")
}

// yieldTo starts a failback: this cluster rolls back the writes that the other one, which had
// fenced it off, never received.
func (tx *tx) yieldTo(name string, q *admin.Yield) outcome {
	old, out := tx.l.state.linkNamed(name)
	switch {
	case !out.ok():
		return out
	case old.Inbound == nil || old.Turn != metaapi.TurnGone:
		return failed(wire.ErrInvalidState, "link %q: cannot roll back: the link must write to this cluster, and this cluster must redirect its clients to the other one", name)
	}
	if old.failedBack(q.Number) {
		return done
	}
	k := *old
	k.Reverted = prepend(q.Number, old.reverted(), maxReverted)
	if old.Yield >= max(q.Number, old.Owed) { // the rollback for a higher number covers it
		return tx.changeLink(&k, "yield", "an earlier failover too, "+attribution(q.By, q.Why))
	}
	e := tx.editLinks()
	k.Yield, k.Withdrawn, k.Resolution, k.DecidedFor = max(q.Number, k.Yield+1, k.Owed), false, "", nil
	e.hearAgain(&k)
	return e.change(&k, "yield", attribution(q.By, q.Why))
}

// removeLink removes this cluster's part of a link.
func (tx *tx) removeLink(name string) outcome {
	k, out := tx.l.state.linkNamed(name)
	if !out.ok() {
		return out
	}
	e := tx.editLinks()
	delete(e.links, name)
	e.touched[k.TableID] = true
	e.note("link", name, "remove", "")
	e.remember(k)
	return e.finish(false)
}

// forgetRemote removes an unused remote cluster, which frees its id.
func (tx *tx) forgetRemote(name string) outcome {
	if tx.state().remotes[name] == nil {
		return failed(wire.ErrObjectNotFound, "there is no remote cluster %q", name)
	}
	for _, link := range sortedKeys(tx.state().links) {
		if tx.state().links[link].Remote == name {
			return failed(wire.ErrInvalidState, "remote cluster %q is used by link %q: run pegasus link rm %s first", name, link, link)
		}
	}
	tx.delete(remoteRow(name), func(st *state) { delete(st.remotes, name) })
	tx.l.log.Info("forget a remote cluster", "name", name)
	return done
}

// unlinkTable clears Linked on a table without links, so that deletes no longer leave tombstones.
func (tx *tx) unlinkTable(name string) outcome {
	old, out := tx.named(name)
	if !out.ok() {
		return out
	}
	if names := tx.state().linksOf(old.ID); len(names) > 0 {
		return failed(wire.ErrInvalidState, "table %q is duplicated by link %s: run pegasus link rm first", name, strings.Join(names, ", "))
	}
	if !old.Linked {
		return done
	}
	t := *old
	t.Linked, t.ReadOnly, t.Turn, t.NeedsRole, t.Streams, t.Inbound = false, "", "", false, unlinked(old), nil
	tx.putTable(&t)
	tx.l.log.Info("table unlinked", "table", name)
	return done
}
