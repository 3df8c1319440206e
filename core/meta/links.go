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

	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// link is the row of this cluster's part of a link. Raw JSON in it belongs to the feature.
type link = linkrole.Link

// linksBody is an admin.LinkSet whose links may also have the fields of linkrole.State, which are ignored.
type linksBody struct {
	admin.LinkSet
	Links []linkrole.StoredLink `json:"links"`
}

// maxLinks bounds the links of a cluster, and its remotes.
const maxLinks = 1000

// linksOf lists the links of a table by name.
func (s *state) linksOf(table int32) (names []string) {
	for _, k := range s.TableLinks(table) {
		names = append(names, k.Name)
	}
	return names
}

// linkEdit is a pending change of links: the resulting rows, and a description of the changes.
type linkEdit struct {
	tx      *tx
	remotes map[string]*admin.Remote
	links   map[string]*link
	touched map[int32]bool           // tables whose links change
	fed     map[int32]*metaapi.Table // tables whose feeds change, with the changes applied
	roles   map[int32]linkrole.Links // of the tables whose links have changed
	changes []admin.LinkChange
	last    uint32              // the highest number assigned; see number
	removed []admin.RemovedLink // the new settings.RemovedLinks, nil if unchanged
}

func (tx *tx) editLinks() *linkEdit {
	st := tx.state()
	return &linkEdit{
		tx: tx, remotes: maps.Clone(st.Remotes), links: maps.Clone(st.Links), touched: map[int32]bool{}, changes: []admin.LinkChange{},
		fed: map[int32]*metaapi.Table{}, roles: map[int32]linkrole.Links{}, last: max(st.settings.LastGeneration, tx.lastGeneration),
	}
}

func (e *linkEdit) note(kind, name, action, what string) {
	e.changes = append(e.changes, admin.LinkChange{Kind: kind, Name: name, Action: action, What: what})
}

// applyLinks atomically adds, changes or removes remotes, links and feeds, with their table descriptors.
// since is when the request arrived.
func (tx *tx) applyLinks(q *linksBody, since time.Time) ([]admin.LinkChange, refusedFences, outcome) {
	e, edit := tx.editLinks(), linkrole.Edit{Since: since, DryRun: q.DryRun, Resume: q.Resume, DecidedFor: q.DecidedFor, Override: q.RiskTwoWriters}
	for i := range q.Links {
		edit.Applied = append(edit.Applied, q.Links[i].Name)
	}
	if out := e.putAll(q, edit); !out.ok() {
		return nil, refusedFences{}, out
	}
	if out := e.checkPair(q); !out.ok() {
		return nil, refusedFences{}, out
	}
	if refused, out := e.checkFences(edit); !out.ok() {
		return nil, refused, out
	}
	out := e.finish(q.DryRun)
	if out.ok() && !q.DryRun {
		tx.pair.part, tx.pair.adopt = q.Pair, q.Adopt
		if q.Unpair && tx.state().Pair != nil {
			tx.unpair()
		}
	}
	return e.changes, refusedFences{}, out
}

func (e *linkEdit) putAll(q *linksBody, edit linkrole.Edit) outcome {
	for _, name := range q.Remove {
		if out := e.removeLink(name); !out.ok() {
			return out
		}
	}
	for i := range q.Remotes {
		if out := e.putRemote(&q.Remotes[i]); !out.ok() {
			return out
		}
	}
	for i := range q.Links {
		if out := e.putLink(&link{LinkPart: q.Links[i].LinkPart}, edit); !out.ok() {
			return out
		}
	}
	e.forgetFailovers()
	for i := range q.Feeds {
		if slices.ContainsFunc(q.Feeds[:i], func(o admin.FeedPart) bool { return o.Name == q.Feeds[i].Name }) {
			return failed(wire.ErrInvalidParameters, "feed %q is named twice", q.Feeds[i].Name)
		}
		if out := e.putFeed(&q.Feeds[i]); !out.ok() {
			return out
		}
	}
	if len(e.links) > maxLinks || len(e.remotes) > maxLinks {
		return failed(wire.ErrInvalidParameters, "%d links and %d remote clusters: at most %d each", len(e.links), len(e.remotes), maxLinks)
	}
	return done
}

func (e *linkEdit) putRemote(r *admin.Remote) outcome {
	compact(&r.Config)
	if out := e.checkRemote(r); !out.ok() {
		return out
	}
	old := e.remotes[r.Name]
	e.tx.l.s.links.KeepFollowed(r, old)
	switch {
	case old == nil:
		e.note("remote", r.Name, "add", fmt.Sprintf("id %d at %s", r.ID, strings.Join(r.Meta, ", ")))
	case !slices.Equal(old.Applied(), r.Applied()):
		e.note("remote", r.Name, "change", fmt.Sprintf("addresses %s, were %s", strings.Join(r.Meta, ", "), strings.Join(old.Applied(), ", ")))
	case !slices.Equal(old.Meta, r.Meta):
		e.note("remote", r.Name, "change", fmt.Sprintf("addresses %s, were %s", strings.Join(r.Meta, ", "), strings.Join(old.Meta, ", ")))
	case old.NodeCA != r.NodeCA:
		e.note("remote", r.Name, "change", "the CAs of its nodes")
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
	return e.tx.checkNodeCA(r)
}

func (e *linkEdit) putLink(k *link, edit linkrole.Edit) outcome {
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
	if out := e.checkLink(k); !out.ok() {
		return out
	}
	t, out := e.tx.named(k.Table)
	if !out.ok() {
		return failed(out.code, "link %q: %s", k.Name, out.hint)
	}
	old, roles := e.links[k.Name], e.rolesOf(t.ID)
	if old != nil && old.TableID != t.ID { // it takes its state to another table
		former := e.rolesOf(old.TableID)
		former.Remove(k.Name)
		e.adopt(old.TableID, former)
		roles.Links = append(slices.Clone(roles.Links), old)
	}
	if err := roles.Apply(k.LinkPart, t.ID, e.openFailover(t, k.Remote), edit); err != nil {
		return refusedBy(err)
	}
	k = roles.Named(k.Name)
	if old == nil {
		e.resumeLost(t, k)
		what := fmt.Sprintf("table %s, %s", k.Table, direction(k))
		if !k.HoldsToken() {
			what += "; read-only for clients here"
		} else if k.HasFencedPeer() {
			what += "; its failover continues, and the writes stay here"
		}
		e.note("link", k.Name, "add", what)
	} else if what := linkDifferences(old, k); what != "" {
		e.note("link", k.Name, "change", what)
	} else {
		return done // and makes no new decision
	}
	if history, ok := edit.DecidedFor[k.Name]; ok {
		roles.Decide(k.Name, history)
	}
	e.adopt(t.ID, roles)
	return done
}

// resumeLost lets a new link go on without a sync if only a rebuild of the control plane has lost it,
// unless it was paused: its source may be fenced off. Any other earlier link of that name may have been
// removed because its data was bad.
func (e *linkEdit) resumeLost(t *metaapi.Table, k *link) {
	i := slices.IndexFunc(t.Inbound, func(in metaapi.Inbound) bool { return in.Link == k.Name && in.Cluster == e.RemoteID(k.Remote) })
	if i >= 0 && k.Inbound != nil && e.tx.state().Links[k.Name] == nil && t.Inbound[i].Paused == "" {
		k.SyncID, k.FirstSyncID = t.Inbound[i].Seed, t.Inbound[i].FirstSeed
	}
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
	case k.RoleMS < 0 || k.RoleMS > linkrole.MaxLease.Milliseconds():
		return failed(wire.ErrInvalidParameters, "link %q: write lease of %d ms, want 0 to %d", k.Name, k.RoleMS, linkrole.MaxLease.Milliseconds())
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

// direction describes in which directions a link's rows go.
func direction(k *link) string {
	switch {
	case k.Stream != nil && k.Inbound != nil:
		return "both ways with " + k.Remote
	case k.Stream != nil:
		return "to " + k.Remote
	}
	return "from " + k.Remote
}

// linkDifferences describes the changes from k to n, or returns "".
func linkDifferences(k, n *link) string {
	var list []string
	add := func(differs bool, what string) {
		if differs {
			list = append(list, what)
		}
	}
	add(k.Table != n.Table || k.TableID != n.TableID, fmt.Sprintf("table %s, was %s", n.Table, k.Table))
	add(direction(k) != direction(n), direction(n)+", was "+direction(k))
	if a, b := k.Stream, n.Stream; a != nil && b != nil {
		add(a.Name != b.Name, fmt.Sprintf("stream %s, was %s", b.Name, a.Name))
		add(a.Name == b.Name && a.Carries != b.Carries, "the filter changes: the target will resync")
		add(a.RetainBytes != b.RetainBytes || a.RetainSeconds != b.RetainSeconds, "log retention")
		add(a.CutEveryMS != b.CutEveryMS, "interval of consistent cuts")
	}
	add(k.Token.SwitchoverState() != n.Token.SwitchoverState(), "from and to are swapped, but the writes stay: under a strict fence, move them with pegasus site switch")
	add(k.WitnessEnrolment != n.WitnessEnrolment, "enrol the witness")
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
	e.openIdentities()
	for _, name := range sortedKeys(e.remotes) {
		if r := e.remotes[name]; st.Remotes[name] != r {
			tx.putRemote(r)
		}
	}
	for _, name := range sortedKeys(e.links) {
		if k := e.links[name]; st.Links[name] != k {
			tx.putLink(k)
		}
	}
	for _, name := range sortedKeys(st.Links) {
		if e.links[name] == nil {
			tx.delete(linkRow(name), func(st *state) { st.SetLink(name, nil) })
		}
	}
	for _, t := range tables {
		old := st.tables[t.ID]
		e.rolesOf(t.ID).BeginLeases(st.TableLinks(t.ID), old.ReadOnly == "")
		if !same(old, t) || tx.staged(tableRow(t.ID)) {
			tx.putTable(t)
		}
	}
	if e.last != st.settings.LastGeneration || e.removed != nil {
		set := st.settings
		set.LastGeneration = e.last
		if e.removed != nil {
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
	next, roles := *t, e.rolesOf(t.ID)
	next.Streams, next.Linked = unlinked(t), t.Linked || len(roles.Links) > 0
	if len(roles.Links)+len(e.tx.state().TableLinks(t.ID)) > 0 { // after a rebuild, a table keeps its role until its links are applied
		roles.UpdateDescriptor(&next)
	}
	users := map[string][]*link{}   // by stream
	received := map[string]string{} // by remote: the link
	for _, k := range roles.Links {
		if k.Stream != nil {
			users[k.Stream.Name] = append(users[k.Stream.Name], k)
		}
		if k.Inbound == nil {
			continue
		}
		if other := received[k.Remote]; other != "" { // a row missing from one source table would count as deleted
			return nil, failed(wire.ErrInvalidState, "link %q: table %q already receives a table of %s by link %q, and can receive only one from each cluster: "+
				"keep the existing link's name in the file, or first remove that link with pegasus link rm", k.Name, t.Name, k.Remote, other)
		}
		received[k.Remote] = k.Name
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
		s.CutEveryMS = links.ShortestInterval(s.CutEveryMS, k.Stream.CutEveryMS)
	}
	s.OnlyCuts = e.tx.state().version.Acknowledged >= metaapi.Version4 && !slices.ContainsFunc(users, func(k *link) bool { return k.Stream.CutEveryMS == 0 })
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
	if k := s.Links[name]; k != nil {
		return k, done
	}
	if _, _, feed := s.feedNamed(name); feed.ok() {
		return nil, failed(wire.ErrObjectNotFound, "there is no link %q: it is a change feed, and this needs a link between clusters", name)
	}
	return nil, failed(wire.ErrObjectNotFound, "there is no link %q", name)
}

// removeLink removes this cluster's part of a link.
func (e *linkEdit) removeLink(name string) outcome {
	k, out := e.tx.state().linkNamed(name)
	if !out.ok() || e.links[name] == nil {
		return out
	}
	roles := e.rolesOf(k.TableID)
	roles.Remove(name)
	delete(e.links, name)
	e.note("link", name, "remove", "")
	e.adopt(k.TableID, roles)
	e.remember(k)
	return done
}

// forgetRemote removes an unused remote cluster, which frees its id.
func (tx *tx) forgetRemote(name string) outcome {
	if tx.state().Remotes[name] == nil {
		return failed(wire.ErrObjectNotFound, "there is no remote cluster %q", name)
	}
	if p := tx.state().Pair; p != nil && p.Remote == name {
		return failed(wire.ErrInvalidState, "remote cluster %q is paired with this one: run pegasus site unpair first", name)
	}
	for _, link := range sortedKeys(tx.state().Links) {
		if tx.state().Links[link].Remote == name {
			return failed(wire.ErrInvalidState, "remote cluster %q is used by link %q: run pegasus link rm %s first", name, link, link)
		}
	}
	tx.delete(remoteRow(name), func(st *state) { delete(st.Remotes, name) })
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
	t.Linked = false
	t.ReadOnly = ""
	t.Turn = ""
	t.NeedsRole = false
	t.Streams = unlinked(old)
	t.Inbound = nil
	tx.putTable(&t)
	tx.l.log.Info("table unlinked", "table", name)
	return done
}

// checkWitness validates the settings of a link that decide how it fails over: mode, witness and group.
func (e *linkEdit) checkWitness(k *link) outcome {
	if k.Consistent() && k.Stream != nil { // an earlier release could not switch it over
		if err := e.tx.l.requireVersion(metaapi.Version4, "a standby link with mode: consistent"); err != nil {
			return failed(wire.ErrInvalidVersion, "link %q: %v", k.Name, err)
		}
	}
	if k.Witness == nil && k.Group == "" {
		return done
	}
	if err := e.tx.l.requireVersion(metaapi.Version3, "a link with a witness or a group"); err != nil {
		return failed(wire.ErrInvalidVersion, "link %q: %v", k.Name, err)
	}
	if k.Witness == nil {
		return done
	}
	if k.RoleMS == 0 || k.Witness.ID == "" || k.Witness.MaxLossMS <= 0 {
		return failed(wire.ErrInvalidParameters, "link %q: a witness needs a strict fence, its ID and a bound on the loss", k.Name)
	}
	for _, name := range sortedKeys(e.links) {
		if o := e.links[name]; name != k.Name && o.Table == k.Table && o.Witness != nil {
			return failed(wire.ErrInvalidState, "link %q: table %q already has a witness on link %q, and two standbys could both take over", k.Name, k.Table, name)
		}
	}
	return done
}
