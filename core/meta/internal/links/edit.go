package links

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// ApplyRequest is an admin.LinkSet whose links may also have the fields of linkrole.State, which are ignored.
type ApplyRequest struct {
	admin.LinkSet
	Links []linkrole.StoredLink `json:"links"`
}

// maxNameBytes bounds the name of a link, feed, pair or remote cluster.
const maxNameBytes = 256

// maxLinks bounds the links of a cluster, and its remotes.
const maxLinks = 1000

// LinkNames lists the links of a table by name.
func (s *Rows) LinkNames(table int32) (names []string) {
	for _, k := range s.TableLinks(table) {
		names = append(names, k.Name)
	}
	return names
}

// edit is a pending change of links: the resulting rows, and a description of the changes.
type edit struct {
	tx            *Tx
	requested     time.Time // earlier answers of the peers cannot settle the end of a link
	remotes       map[string]*admin.Remote
	links         map[string]*Link
	changedTables map[int32]bool           // tables whose links change
	withNewFeeds  map[int32]*metaapi.Table // tables whose feeds change, with the changes applied
	roles         map[int32]linkrole.Links // of the tables whose links have changed
	changes       []admin.LinkChange
	lastNumber    uint32              // the highest stream generation or sync id assigned so far
	removed       []admin.RemovedLink // the new Env.RemovedLinks, nil if unchanged
}

func (tx *Tx) editLinks() *edit {
	return &edit{
		tx: tx, requested: tx.now, remotes: maps.Clone(tx.Remotes), links: maps.Clone(tx.Links), changedTables: map[int32]bool{}, changes: []admin.LinkChange{},
		withNewFeeds: map[int32]*metaapi.Table{}, roles: map[int32]linkrole.Links{}, lastNumber: max(tx.LastGeneration(), tx.lastGeneration),
	}
}

func (e *edit) listChange(kind, name, action, what string) {
	e.changes = append(e.changes, admin.LinkChange{Kind: kind, Name: name, Action: action, What: what})
}

// applyLinks atomically adds, changes or removes remotes, links and feeds, with their table descriptors.
// since is when the request arrived.
func (tx *Tx) applyLinks(q *ApplyRequest, since time.Time) ([]admin.LinkChange, refusedFences, error) {
	e, request := tx.editLinks(), linkrole.Edit{Since: since, DryRun: q.DryRun, Resume: q.Resume, DecidedFor: q.DecidedFor, Override: q.RiskTwoWriters}
	e.requested = since
	for i := range q.Links {
		request.Applied = append(request.Applied, q.Links[i].Name)
	}
	if err := e.putAll(q, request); err != nil {
		return nil, refusedFences{}, err
	}
	if err := e.checkPair(q); err != nil {
		return nil, refusedFences{}, err
	}
	if refused, err := e.checkFences(request); err != nil {
		return nil, refused, err
	}
	err := e.finish(q.DryRun)
	if err == nil && !q.DryRun {
		tx.PairRequest.part, tx.PairRequest.adopt = q.Pair, q.Adopt
		if q.Unpair && tx.Pair != nil {
			tx.unpair()
		}
	}
	return e.changes, refusedFences{}, err
}

// putAll adds a request to the edit: first its removals, then its remote clusters, links and feeds.
func (e *edit) putAll(q *ApplyRequest, request linkrole.Edit) error {
	for _, name := range q.Remove {
		if err := e.removeLink(name); err != nil {
			return err
		}
	}
	for i := range q.Remotes {
		if err := e.putRemote(&q.Remotes[i]); err != nil {
			return err
		}
	}
	for i := range q.Links {
		if err := e.putLink(&Link{LinkPart: q.Links[i].LinkPart}, request); err != nil {
			return err
		}
	}
	e.forgetFailoversOfReaddedLinks()
	for i := range q.Feeds {
		if slices.ContainsFunc(q.Feeds[:i], func(o admin.FeedPart) bool { return o.Name == q.Feeds[i].Name }) {
			return invalid("feed %q is named twice", q.Feeds[i].Name)
		}
		if err := e.putFeed(&q.Feeds[i]); err != nil {
			return err
		}
	}
	if len(e.links) > maxLinks || len(e.remotes) > maxLinks {
		return invalid("%d links and %d remote clusters: at most %d each", len(e.links), len(e.remotes), maxLinks)
	}
	return nil
}

// putLink validates a link, and adds it to the edit or changes its settings. An existing link keeps its state.
func (e *edit) putLink(k *Link, request linkrole.Edit) error {
	CompactJSON(&k.Spec)
	if k.Stream != nil {
		CompactJSON(&k.Stream.Config)
	}
	if k.Inbound != nil {
		CompactJSON(&k.Inbound.Config)
	}
	if k.Witness != nil {
		CompactJSON(&k.Witness.Config)
	}
	if err := e.checkLink(k); err != nil {
		return err
	}
	t, err := e.tx.ReadyTable(k.Table)
	if err != nil {
		return fmt.Errorf("link %q: %w", k.Name, err)
	}
	old, roles := e.links[k.Name], e.rolesOf(t.ID)
	if old != nil && old.TableID != t.ID { // the link moves to another table, with its state
		former := e.rolesOf(old.TableID)
		former.Remove(k.Name)
		e.addTransitions(old.TableID, former)
		roles.Links = append(slices.Clone(roles.Links), old)
	}
	if err := roles.Apply(k.LinkPart, t.ID, e.openFailover(t, k.Remote), request); err != nil {
		return err
	}
	k = roles.Named(k.Name)
	if old == nil {
		e.keepSyncAfterRebuild(t, k)
		what := fmt.Sprintf("table %s, %s", k.Table, direction(k))
		if !k.HoldsToken() {
			what += "; read-only for clients here"
		} else if k.HasFencedPeer() {
			what += "; its failover continues, and the writes stay here"
		}
		e.listChange("link", k.Name, "add", what)
	} else if what := linkDifferences(old, k); what != "" {
		e.listChange("link", k.Name, "change", what)
	} else {
		return nil // an unchanged link makes no new decision to replace rows
	}
	if history, ok := request.DecidedFor[k.Name]; ok { // on_existing lets the link replace rows, for that history of its source
		roles.Decide(k.Name, history)
	}
	e.addTransitions(t.ID, roles)
	return nil
}

// keepSyncAfterRebuild spares a new link its initial sync if the table's descriptor still receives that link: the link
// continues with the descriptor's sync ids (Seed). That happens only after a rebuild of the control plane, which loses
// the rows of links. A paused link syncs anyway, because its source may be fenced off.
func (e *edit) keepSyncAfterRebuild(t *metaapi.Table, k *Link) {
	i := slices.IndexFunc(t.Inbound, func(in metaapi.Inbound) bool { return in.Link == k.Name && in.Cluster == e.RemoteID(k.Remote) })
	// A link that still has a stored row was removed by this edit, and is added again on purpose.
	if i >= 0 && k.Inbound != nil && e.tx.Links[k.Name] == nil && t.Inbound[i].Paused == "" {
		k.SyncID, k.FirstSyncID = t.Inbound[i].Seed, t.Inbound[i].FirstSeed
	}
}

// nextNumber returns a new sync id or stream generation, above all earlier ones.
func (e *edit) nextNumber() int64 {
	e.lastNumber = NextGeneration(e.lastNumber, e.tx.now)
	return int64(e.lastNumber)
}

func (e *edit) checkLink(k *Link) error {
	switch {
	case e.tx.hasFeed(k.Name):
		return fmt.Errorf("link %q: a feed has this name: choose another", k.Name)
	case checkName(k.Name) != nil:
		return invalid("link: %v", checkName(k.Name))
	case e.remotes[k.Remote] == nil:
		return invalid("link %q: there is no remote cluster %q", k.Name, k.Remote)
	case k.Stream == nil && k.Inbound == nil:
		return invalid("link %q neither publishes nor receives anything here", k.Name)
	case k.Stream != nil && (k.Stream.Name == "" || k.Stream.RetainSeconds < 0):
		return invalid("link %q: a stream needs a name and a retention of 0 seconds or more", k.Name)
	case k.Stream != nil && CheckCutInterval(k.Stream.CutEveryMS) != nil:
		return fmt.Errorf("link %q: %w", k.Name, CheckCutInterval(k.Stream.CutEveryMS))
	case k.Inbound != nil && k.Inbound.Source == "":
		return invalid("link %q: the inbound side needs a source", k.Name)
	case k.RoleMS < 0 || k.RoleMS > linkrole.MaxLease.Milliseconds():
		return invalid("link %q: write lease of %d ms, want 0 to %d", k.Name, k.RoleMS, linkrole.MaxLease.Milliseconds())
	}
	return e.checkFailoverSettings(k)
}

// CompactJSON normalizes JSON to the form that it has after being stored, so that it can be compared.
func CompactJSON(raw *json.RawMessage) {
	var b bytes.Buffer
	if len(*raw) > 0 && json.Compact(&b, *raw) == nil { // valid, since the request body was decoded
		*raw = b.Bytes()
	}
}

// checkName validates the name of a link or remote cluster.
func checkName(name string) error {
	const chars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"
	if name == "" || len(name) > maxNameBytes || strings.Trim(name, chars) != "" || strings.Trim(name, ".") == "" {
		return fmt.Errorf("name %q: want 1 to %d letters, digits, dots, dashes and underscores", name, maxNameBytes)
	}
	return nil
}

// direction describes in which directions a link's rows go.
func direction(k *Link) string {
	switch {
	case k.Stream != nil && k.Inbound != nil:
		return "both ways with " + k.Remote
	case k.Stream != nil:
		return "to " + k.Remote
	}
	return "from " + k.Remote
}

// linkDifferences describes the changes from old to next, or returns "".
func linkDifferences(old, next *Link) string {
	var list []string
	add := func(differs bool, what string) {
		if differs {
			list = append(list, what)
		}
	}
	add(old.Table != next.Table || old.TableID != next.TableID, fmt.Sprintf("table %s, was %s", next.Table, old.Table))
	add(direction(old) != direction(next), direction(next)+", was "+direction(old))
	if a, b := old.Stream, next.Stream; a != nil && b != nil {
		add(a.Name != b.Name, fmt.Sprintf("stream %s, was %s", b.Name, a.Name))
		add(a.Name == b.Name && a.Carries != b.Carries, "the filter changes: the target will resync")
		add(a.RetainBytes != b.RetainBytes || a.RetainSeconds != b.RetainSeconds, "log retention")
		add(a.CutEveryMS != b.CutEveryMS, "interval of consistent cuts")
	}
	// An apply changes the switchover state only to keep a strict fence's token here or there, when the file would move it.
	add(old.Token.SwitchoverState() != next.Token.SwitchoverState(), "from and to are swapped, but the writes stay: under a strict fence, move them with pegasus site switch")
	add(old.WitnessEnrolment != next.WitnessEnrolment, "enrol the witness")
	if len(list) == 0 {
		settings := func(k *Link) []any {
			return []any{k.Stream, k.Inbound, k.ReadOnly, k.RemoteTable, k.RoleMS, k.Spec, k.Group, k.Witness}
		}
		add(!sameJSON(settings(old), settings(next)), "settings")
	}
	return strings.Join(list, "; ")
}

// finish derives the descriptors of the affected tables and, unless dryRun, stages all changes.
func (e *edit) finish(dryRun bool) error {
	var tables []*metaapi.Table
	for _, id := range slices.Sorted(maps.Keys(e.changedTables)) {
		t := e.table(id)
		if t == nil {
			continue
		}
		next, err := e.deriveDescriptor(t)
		if err != nil {
			return err
		}
		tables = append(tables, next)
	}
	if !dryRun {
		e.stage(tables)
	}
	return nil
}

// stage writes the rows that the edit has changed, and the new descriptors of their tables.
func (e *edit) stage(tables []*metaapi.Table) {
	tx := e.tx
	e.openIdentities()
	for _, name := range sortedKeys(e.remotes) {
		if r := e.remotes[name]; tx.Remotes[name] != r {
			tx.write.PutRemote(r)
		}
	}
	for _, name := range sortedKeys(e.links) {
		if k := e.links[name]; tx.Links[name] != k {
			tx.write.PutLink(k)
		}
	}
	for _, name := range sortedKeys(tx.Links) {
		if e.links[name] == nil {
			tx.write.DeleteLink(name, nil)
		}
	}
	for _, t := range tables {
		old := tx.Tables[t.ID]
		e.rolesOf(t.ID).BeginLeases(tx.TableLinks(t.ID), old.ReadOnly == "")
		if !sameJSON(old, t) || tx.write.HasTable(t.ID) { // an earlier command of this write may have staged another descriptor
			tx.write.PutTable(t)
		}
	}
	if e.lastNumber != tx.LastGeneration() || e.removed != nil { // the two share one record
		tx.write.PutRecords(e.lastNumber, e.removedLinks())
		tx.lastGeneration = e.lastNumber
	}
	for _, c := range e.changes {
		tx.log.Info("links: "+c.Action+" "+c.Kind, "name", c.Name, "what", c.What)
	}
}

// LinkNamed finds a link.
func (s *Env) LinkNamed(name string) (*Link, error) {
	if k := s.Links[name]; k != nil {
		return k, nil
	}
	if s.hasFeed(name) {
		return nil, notFound("there is no link %q: it is a change feed, and this needs a link between clusters", name)
	}
	return nil, notFound("there is no link %q", name)
}

// removeLink removes this cluster's part of a link.
func (e *edit) removeLink(name string) error {
	k, err := e.tx.LinkNamed(name)
	if err != nil || e.links[name] == nil { // the request may name the link twice
		return err
	}
	roles := e.rolesOf(k.TableID)
	roles.Remove(name)
	delete(e.links, name)
	e.listChange("link", name, "remove", "")
	e.addTransitions(k.TableID, roles)
	e.rememberRemoved(k)
	return nil
}

// UnlinkTable clears Linked on a table without links, so that deletes no longer leave tombstones. It also clears what is
// left of the table's role: the switchover state (Turn), and the need for a write lease (NeedsRole).
func (tx *Tx) UnlinkTable(name string) error {
	old, err := tx.ReadyTable(name)
	if err != nil {
		return err
	}
	if names := tx.LinkNames(old.ID); len(names) > 0 {
		return fmt.Errorf("table %q is duplicated by link %s: run pegasus link rm first", name, strings.Join(names, ", "))
	}
	if !old.Linked {
		return nil
	}
	t := *old
	t.Linked = false
	t.ReadOnly = ""
	t.Turn = ""
	t.NeedsRole = false
	t.Streams = StreamsWithoutLink(old)
	t.Inbound = nil
	t.OtherWriter = t.OtherWriter.Next("", tx.now)
	tx.write.PutTable(&t)
	tx.log.Info("table unlinked", "table", name)
	return nil
}

// checkFailoverSettings validates the settings of a link that decide how it fails over: mode, witness and group.
func (e *edit) checkFailoverSettings(k *Link) error {
	if k.Consistent() && k.Stream != nil { // an earlier release could not switch it over
		if err := e.tx.RequireVersion(metaapi.Version4, "a standby link with mode: consistent"); err != nil {
			return fmt.Errorf("link %q: %w", k.Name, err)
		}
	}
	if k.Witness == nil && k.Group == "" {
		return nil
	}
	if err := e.tx.RequireVersion(metaapi.Version3, "a link with a witness or a group"); err != nil {
		return fmt.Errorf("link %q: %w", k.Name, err)
	}
	if k.Witness == nil {
		return nil
	}
	if k.RoleMS == 0 || k.Witness.ID == "" || k.Witness.MaxLossMS <= 0 { // RoleMS is the length of the write lease
		return invalid("link %q: a witness needs a strict fence, its ID and a bound on the loss", k.Name)
	}
	for _, name := range sortedKeys(e.links) {
		if o := e.links[name]; name != k.Name && o.Table == k.Table && o.Witness != nil {
			return fmt.Errorf("link %q: table %q already has a witness on link %q, and two standbys could both take over", k.Name, k.Table, name)
		}
	}
	return nil
}
