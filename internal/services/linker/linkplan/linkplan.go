// Package linkplan computes what applying a links file would change at each cluster, and which
// errors prevent it.
//
// The file describes the whole topology, and each cluster stores its own part: the streams that its
// tables publish and receive. A target needs the ID and partition count of the source table, which
// the planner requests from the source. If the source is unreachable, the target keeps the values
// that it has.
package linkplan

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// Control is what is needed of a cluster's control plane.
type Control interface {
	Info(ctx context.Context) (admin.Info, error)
	Tables(ctx context.Context, dropped bool) ([]admin.Table, error)
	Links(ctx context.Context) ([]admin.Link, error)
	RemovedLinks(ctx context.Context) ([]admin.RemovedLink, error)
	Feeds(ctx context.Context) ([]admin.Feed, error)
	Remotes(ctx context.Context) ([]admin.Remote, error)
	ApplyLinks(ctx context.Context, set admin.LinkSet) ([]admin.LinkChange, error)
	// HasRows says whether a table has a row.
	HasRows(ctx context.Context, table string) (bool, error)
	PairControl
}

// PairControl is what only the plan of a pair needs.
type PairControl interface {
	Pair(ctx context.Context) (*admin.Pair, error)
	WhoAmI(ctx context.Context) (admin.Caller, error)
	Policy(ctx context.Context) (access.Policy, error)
	ChangePolicy(ctx context.Context, c access.Change) (int64, error)
	Schedules(ctx context.Context) ([]admin.Schedule, error)
	PutSchedule(ctx context.Context, name, kind, cron string, spec any) error
	DryRun(ctx context.Context, steps func(context.Context) error) error
}

// Options say how clusters and brokers are reached.
type Options struct {
	File *links.File
	// Connect returns the control plane of a cluster of the file. It need not be reachable.
	Connect func(c *links.Cluster) Control
	// CheckTopic looks at the topic that a stream goes to: warnings where it would do and could be better, an error where it would not.
	CheckTopic func(ctx context.Context, c *links.StreamConfig, partitions int, version metaapi.ClusterVersion) (warnings []string, err error)
	// CheckFeedTopic does the same for a change feed, and reports whether the topic exists.
	CheckFeedTopic func(ctx context.Context, c *links.FeedConfig) (warnings []string, exists bool, err error)
	// LastRecords returns some from the end of a topic. nil skips the look at what a new feed would follow.
	LastRecords func(ctx context.Context, k links.Kafka, topic string) []kafka.Message
	// CheckReader returns warnings about what a link's target may not do with its topic and consumer
	// group. The function CheckReader does that with the brokers.
	CheckReader func(ctx context.Context, c *links.InboundConfig, group string) (warnings []string)
	// WitnessID asks a witness for its ID. nil = none answers.
	WitnessID func(ctx context.Context, w *links.Witness) (string, error)
	// AskNodes has the nodes try their credentials, if a cluster's Control is a NodeChecker.
	AskNodes bool
	// RiskTwoWriters is that of admin.LinkSet.
	RiskTwoWriters bool
}

// Plan is what applying the file at one cluster comes to.
type Plan struct {
	Cluster string    `json:"cluster"`
	Changes []Change  `json:"changes"`
	Errors  []Finding `json:"errors,omitempty"`   // what has to be put right first
	Notes   []Finding `json:"warnings,omitempty"` // what should be looked at
	// Blockers keep a link or feed from starting. It can be applied, and starts once they are gone.
	Blockers []Finding `json:"blockers,omitempty"`
	// Confirm says what an on_existing that was left in the file would overwrite.
	Confirm []Finding     `json:"confirm,omitempty"`
	Set     admin.LinkSet `json:"-"`
	// Brokers is how many a pair's Kafka has, if they are too few for its replication factor.
	Brokers int `json:"-"`

	pair     *pairPlan
	tokens   []access.Token // of a pair's standby, which tokensTo must have before either cluster gets the pair
	tokensTo *site
}

// Change is a change, with the settings that differ.
type Change struct {
	admin.LinkChange
	Settings []string `json:"settings,omitempty"`
}

// Finding is something that is not as it should be.
type Finding struct {
	Link string       `json:"link,omitempty"`
	Feed string       `json:"feed,omitempty"`
	What string       `json:"what"` // and what to do
	Code errcode.Code `json:"-"`
}

// Planner makes plans. It asks each cluster once, and is for one goroutine.
type Planner struct {
	opts      Options
	sites     map[string]*site     // by the cluster's name
	witnesses map[string]witnessID // by the witness's name
	compared  map[string]bool      // the pairs whose clusters have been compared
	moved     map[string]*site     // by feed: where it is planned instead of at its from, see PlanAll
}

// site is what was asked of a cluster.
type site struct {
	cluster *links.Cluster
	control Control
	info    admin.Info
	tables  map[string]admin.Table
	links   []admin.Link // as applied; set by Plan, like feeds
	feeds   []admin.Feed
	pair    *admin.Pair // nil = it is in none
	err     error       // why it cannot be asked
	// allLinks and removedLinks ask the cluster at their first call.
	allLinks     func() ([]admin.Link, error)
	removedLinks func() ([]admin.RemovedLink, error)
}

// New returns a planner.
func New(opts Options) *Planner {
	return &Planner{opts: opts, sites: map[string]*site{}, witnesses: map[string]witnessID{}, compared: map[string]bool{}, moved: map[string]*site{}}
}

// site asks a cluster who it is, and whether it is the one that the file means.
func (p *Planner) site(ctx context.Context, c *links.Cluster) *site {
	if s := p.sites[c.Name]; s != nil {
		return s
	}
	s := &site{cluster: c, control: p.opts.Connect(c), tables: map[string]admin.Table{}}
	p.sites[c.Name] = s
	s.allLinks = sync.OnceValues(func() ([]admin.Link, error) { return s.control.Links(ctx) })
	s.removedLinks = sync.OnceValues(func() ([]admin.RemovedLink, error) { return s.control.RemovedLinks(ctx) })
	if s.info, s.err = s.control.Info(ctx); s.err != nil {
		s.err = fmt.Errorf("cluster %s at %s does not answer: %w", c.Name, strings.Join(c.Meta, ", "), s.err)
		return s
	}
	if s.info.ID != c.ID {
		s.err = fmt.Errorf("the cluster at %s has id %d, but the file says that %s has id %d: correct the file", strings.Join(c.Meta, ", "), s.info.ID, c.Name, c.ID)
		return s
	}
	for _, o := range p.sites {
		if o != s && o.info.UUID != "" && o.info.UUID == s.info.UUID {
			s.err = fmt.Errorf("%s and %s are the same cluster (uuid %s): correct the addresses in the file", c.Name, o.cluster.Name, s.info.UUID)
			return s
		}
	}
	list, err := s.control.Tables(ctx, false)
	s.err = err
	if err != nil {
		return s
	}
	for _, t := range list {
		s.tables[t.Name] = t
	}
	if s.info.ClusterVersion >= metaapi.Version4 {
		s.pair, err = s.control.Pair(ctx)
		if p.opts.File.PairOf(c.Name) != nil { // single links need no role that may read it
			s.err = err
		}
	}
	return s
}

// Plan works out what applying the file at a cluster would change. Errors are about the cluster itself: whatever else is wrong is in the plan.
func (p *Planner) Plan(ctx context.Context, c *links.Cluster) (*Plan, error) {
	s := p.site(ctx, c)
	if s.err != nil {
		return nil, s.err
	}
	have, err := s.control.Links(ctx)
	if err != nil {
		return nil, err
	}
	known := map[string]admin.Link{}
	for _, k := range have {
		known[k.Name] = k
	}
	out := newPlan(c)
	out.Set.RiskTwoWriters = p.opts.RiskTwoWriters && len(have) > 0 && have[0].TableRole != nil // earlier releases lack both
	parts := p.opts.File.Parts(c.Name)
	for i := range parts {
		p.part(ctx, out, s, &parts[i], known)
	}
	s.links = have
	if err := p.pair(ctx, out, s); err != nil {
		return nil, err
	}
	for _, k := range have {
		if k.Pair != "" && out.Set.Pair != nil && !out.maintains(&k) {
			out.note(k.Name, "its table leaves the pair, and the link stays as a single one; to remove it: pegasus link rm %s", k.Name)
		} else if k.Pair == "" && !out.maintains(&k) && !slices.ContainsFunc(parts, func(part links.Part) bool { return part.Link.Name == k.Name }) {
			out.noteOmitted("link", Finding{Link: k.Name})
		}
	}
	if err := p.feeds(ctx, out, s); err != nil {
		return nil, err
	}
	return out, p.finish(ctx, out, s, known)
}

func newPlan(c *links.Cluster) *Plan {
	return &Plan{Cluster: c.Name, Changes: []Change{}, Set: admin.LinkSet{Remotes: []admin.Remote{}, Links: []admin.LinkPart{}}}
}

// finish has the cluster and its nodes check a plan. known has the applied links by name.
func (p *Planner) finish(ctx context.Context, out *Plan, s *site, known map[string]admin.Link) error {
	if err := p.compare(ctx, out, s, known); err != nil {
		return err
	}
	if nodes, ok := s.control.(NodeChecker); ok && p.opts.AskNodes && len(out.Errors) == 0 {
		askNodes(ctx, out, s, nodes, out.singleLinks(s))
		if out.pair != nil {
			return out.pair.askNodes(ctx, nodes)
		}
	}
	return nil
}

func (out *Plan) fail(link, format string, args ...any) {
	out.Errors = append(out.Errors, Finding{Link: link, What: fmt.Sprintf(format, args...)})
}

func (out *Plan) note(link, format string, args ...any) {
	out.Notes = append(out.Notes, Finding{Link: link, What: fmt.Sprintf(format, args...)})
}

func (out *Plan) noteOmitted(kind string, f Finding) {
	f.What = fmt.Sprintf("the %s is not in the file, and is left unchanged; to remove it: pegasus link rm %s", kind, f.Link+f.Feed)
	f.Code = errcode.NotInFile
	out.Notes = append(out.Notes, f)
}

func (out *Plan) failFeed(feed, format string, args ...any) {
	out.Errors = append(out.Errors, Finding{Feed: feed, What: fmt.Sprintf(format, args...)})
}

func (out *Plan) noteFeed(feed, format string, args ...any) {
	out.Notes = append(out.Notes, Finding{Feed: feed, What: fmt.Sprintf(format, args...)})
}

// part adds what the cluster has to do for one link.
func (p *Planner) part(ctx context.Context, out *Plan, s *site, part *links.Part, known map[string]admin.Link) {
	name := part.Link.Name
	table, here := s.tables[part.Table]
	if !here {
		out.fail(name, "table %s does not exist at %s: pegasus table create %s", part.Table, s.cluster.Name, part.Table)
	}
	remote := p.site(ctx, part.Remote)
	far, there := remote.tables[part.RemoteTable]
	switch {
	case remote.err != nil && part.Receive == nil:
		out.note(name, "%v", remote.err) // a source needs nothing of its target
	case remote.err == nil && !there:
		out.fail(name, "table %s does not exist at %s: pegasus table create %s", part.RemoteTable, remote.cluster.Name, part.RemoteTable)
	}
	add, err := linkPart(part)
	if err != nil {
		out.fail(name, "%v", err)
	}
	if problem := tooNew(s, part); problem != "" {
		out.fail(name, "%s", problem)
	}
	add.Witness = p.witness(ctx, out, s, remote, part, known[name])
	if old, applied := known[name]; applied && old.LeaseTerms() != add.LeaseTerms() && (add.RoleMS > 0 || !old.HoldsToken()) {
		out.note(name, "its fence or witness changes: until cluster %s has the same file, the writer may reject writes", remote.cluster.Name)
	} else if !applied && add.RoleMS > 0 && add.ReadOnly == "" {
		out.note(name, "its fence is strict: unless cluster %s gets the link within %s, writes here are REJECTED until it does", remote.cluster.Name, part.RoleTime)
	}
	if _, applied := known[name]; !applied {
		if err := resumeFailover(ctx, out, s, remote, part, &add); err != nil {
			out.fail(name, "could not check whether the link was removed after a failover: %v", err)
		}
	}
	if part.Publish != nil {
		p.checkTopic(ctx, out, s, remote, part, table)
	}
	if part.Receive != nil {
		add.Inbound = p.receive(ctx, out, s, remote, part, far, known)
		p.checkReader(ctx, out, s, part)
	}
	out.Set.Links = append(out.Set.Links, add)
	out.addRemote(part.Remote)
}

func (out *Plan) addRemote(c *links.Cluster) {
	if !slices.ContainsFunc(out.Set.Remotes, func(r admin.Remote) bool { return r.Name == c.Name }) {
		out.Set.Remotes = append(out.Set.Remotes, c.Remote())
	}
}

func (p *Planner) checkTopic(ctx context.Context, out *Plan, s, remote *site, part *links.Part, table admin.Table) {
	w, version := part.Publish, s.info.ClusterVersion
	if remote.err == nil {
		version = min(version, remote.info.ClusterVersion)
	}
	if p.opts.CheckTopic != nil && table.Partitions > 0 {
		warnings, err := p.opts.CheckTopic(ctx, &w.Config, table.Partitions, version)
		for _, text := range warnings {
			out.note(part.Link.Name, "%s", text)
		}
		if err != nil {
			out.fail(part.Link.Name, "%v", err)
		}
	}
}

// receive completes what a target has to know with what its source says of the table, or said when the link was applied last.
func (p *Planner) receive(ctx context.Context, out *Plan, s, remote *site, part *links.Part, far admin.Table, known map[string]admin.Link) *admin.LinkInbound {
	name, config := part.Link.Name, *part.Receive
	old, isKnown := known[name]
	isKnown = isKnown && old.Inbound != nil
	if remote.err == nil {
		if !p.remembered(&config, old) || !splitSince(&config, far) {
			config.SourceTableID, config.SourcePartitions = far.ID, int32(far.Partitions)
		}
	} else if !p.remembered(&config, old) {
		out.fail(name, "%v: the target needs the ID and partition count of the source table", remote.err)
	} else {
		out.note(name, "%v: keeping the last known ID and partition count of the source table", remote.err)
	}
	if !isKnown && !out.Set.Resume[name] {
		p.existing(ctx, out, s, remote, part)
		warnOfDeletes(out, s, part)
	} else if isKnown && remote.err == nil && far.Created.After(old.Changed) {
		out.note(name, "table %s of %s was created after this link: %s keeps its rows, see pegasus link status there",
			part.RemoteTable, remote.cluster.Name, s.cluster.Name)
	}
	p.decide(ctx, out, s, remote, part, old)
	return inboundPart(&config)
}

// splitSince reports whether the source's table is the one that a link knows, and has split since.
// The link keeps its count then: the target may not have applied the split yet.
func splitSince(config *links.InboundConfig, far admin.Table) bool {
	return config.SourceTableID == far.ID && stream.SplitsTo(int32(far.OriginalPartitions), config.SourcePartitions) &&
		stream.SplitsTo(config.SourcePartitions, int32(far.Partitions))
}

// remembered takes over what an applied link knows of its source's table.
func (p *Planner) remembered(config *links.InboundConfig, old admin.Link) bool {
	if old.Inbound == nil {
		return false
	}
	before, err := links.ParseInboundConfig(old.Inbound.Config)
	if err != nil || before.Source.ID != config.Source.ID || before.SourceTable != config.SourceTable {
		return false
	}
	config.SourceTableID, config.SourcePartitions = before.SourceTableID, before.SourcePartitions
	return true
}

// existing looks whether rows are in the way of a new link.
func (p *Planner) existing(ctx context.Context, out *Plan, s, remote *site, part *links.Part) {
	if s.tables[part.Table].Partitions == 0 {
		return
	}
	back, linked := setBack(s, remote, part)
	switch on := part.Link.OnExisting; {
	case on == links.Restored && back == "" && remote.err == nil:
		out.fail(part.Link.Name, "on_existing: restored needs a restored table, and neither side has one: use refuse or merge")
		return
	case on == links.Merge && part.Receive.Both && back != "" && !linked: // it may be left in the file from before
	case on != links.Refuse:
		return
	}
	rows := func(s *site, table string) bool {
		if s.err != nil {
			return false
		}
		has, err := s.control.HasRows(ctx, table)
		if err != nil {
			out.fail(part.Link.Name, "could not check whether %s has rows at %s: %v", table, s.cluster.Name, err)
		}
		return has
	}
	if !part.Receive.Both && copiesPartner(s, remote, part) || !rows(s, part.Table) {
		return
	}
	if part.Receive.Both { // one side may have rows, which the other gets
		switch {
		case !rows(remote, part.RemoteTable):
		case back != "":
			out.fail(part.Link.Name, "%s, and both sides have rows. With on_existing: restored, it overwrites the writes made up to then on both sides. If the other side is correct, drop and recreate this table, and use refuse", back)
		case remote.receives(part.Link.Name):
			out.note(part.Link.Name, "%s still has this link: the rows of both sides are merged by last-write-wins, "+
				"unless a failback rolls back those here", remote.cluster.Name)
		default:
			out.fail(part.Link.Name, "%s has rows at %s as well as at %s: %s", part.Link.Table, s.cluster.Name, remote.cluster.Name, mergeAdvice(s, remote, part))
		}
		return
	}
	out.fail(part.Link.Name, "table %s has rows at %s: on_existing: replace DELETES those that %s does not have, and merge keeps them", part.Table, s.cluster.Name, remote.cluster.Name)
}

// copiesPartner reports whether a link's table is already a read-only copy of a cluster that shares the table with
// the link's source. The sync still refuses rows that clients have written here.
func copiesPartner(s, remote *site, part *links.Part) bool {
	if remote.err != nil {
		return false
	}
	own, _ := s.allLinks() // without either list, the rows count as the table's own
	far, _ := remote.allLinks()
	return slices.ContainsFunc(own, func(k admin.Link) bool {
		return k.Table == part.Table && k.Inbound != nil && !k.Writable() && slices.ContainsFunc(far, func(o admin.Link) bool {
			return o.Table == part.RemoteTable && o.RemoteID == k.RemoteID && cmp.Or(o.RemoteTable, o.Table) == k.Inbound.Source
		})
	})
}

// receives reports whether a cluster is known to receive rows by a link.
func (s *site) receives(link string) bool {
	list, err := s.allLinks()
	return err == nil && slices.ContainsFunc(list, func(k admin.Link) bool { return k.Name == link && k.Inbound != nil })
}

// warnOfDeletes notes which rows the first seed of a new link can delete.
func warnOfDeletes(out *Plan, s *site, part *links.Part) {
	which := ""
	switch on := part.Link.OnExisting; {
	case on == links.Replace || on == links.Restored:
		which = fmt.Sprintf("that %s does not have (on_existing: %s)", part.Remote.Name, on)
	case s.tables[part.Table].Linked:
		which = fmt.Sprintf("that clients of %s have deleted", part.Remote.Name)
	default:
		return
	}
	fate := "They are saved: pegasus link undelete " + part.Table
	if s.info.ClusterVersion == 0 {
		fate = "Release 0.1.0 does not save them for pegasus link undelete " + part.Table
	}
	out.note(part.Link.Name, "the resync can DELETE rows here %s. %s", which, fate)
}

// setBack says which of a link's tables was restored, "" if none was: the other one may still have what it was restored to get rid of. linked: that
// table was linked since.
func setBack(s, remote *site, part *links.Part) (what string, linked bool) {
	for _, at := range []struct {
		*site
		table string
	}{{s, part.Table}, {remote, part.RemoteTable}} {
		if t := at.tables[at.table]; t.Restored != nil {
			return fmt.Sprintf("table %s at %s was restored to an older state at %s", at.table, at.cluster.Name, t.Restored.UTC().Format(time.RFC3339)), t.Linked
		}
	}
	return "", false
}

// compare asks the cluster what would change, and adds the settings that differ.
func (p *Planner) compare(ctx context.Context, out *Plan, s *site, known map[string]admin.Link) error {
	if len(out.Errors) > 0 {
		return nil
	}
	set := out.Set
	set.DryRun = true
	changes, err := s.apply(ctx, set)
	if err != nil {
		out.fail("", "%v", err)
		return nil
	}
	remotes, err := s.control.Remotes(ctx)
	if err != nil {
		return err
	}
	for at, c := range changes {
		change := Change{LinkChange: c}
		switch {
		case c.Action == "change" && c.Kind == "link":
			i := slices.IndexFunc(out.Set.Links, func(k admin.LinkPart) bool { return k.Name == c.Name })
			change.Settings = linkDifferences(known[c.Name].LinkPart, out.Set.Links[i])
		case c.Action == "change" && c.Kind == "pair" && s.pair != nil:
			change.Settings = pairDifferences(&s.pair.PairPart, out.Set.Pair)
		case c.Action == "change" && c.Kind == "feed":
			change.Settings = feedDifferences(s, out, c.Name)
		case c.Action == "change" && c.Kind == "remote":
			i := slices.IndexFunc(out.Set.Remotes, func(r admin.Remote) bool { return r.Name == c.Name })
			j := slices.IndexFunc(remotes, func(r admin.Remote) bool { return r.Name == c.Name })
			if j >= 0 {
				remotes[j].Meta = remotes[j].Applied()
				remotes[j].Followed = nil
				remotes[j].Identity = admin.RemoteIdentity{}
				change.Settings = Differences(remotes[j], out.Set.Remotes[i])
			}
		}
		out.Changes = slices.Insert(out.Changes, at, change) // before those that follow from a pair
	}
	return nil
}

// linkDifferences are those of the link as the file has it, or else those of what follows from the rest of the file.
func linkDifferences(before, after admin.LinkPart) []string {
	own := Differences(before.Spec, after.Spec)
	before.Spec, after.Spec = nil, nil
	return withConnections(own, Differences(before, after))
}

// withConnections returns the derived differences if an entry has none of its own. Otherwise most
// of them repeat those, and it adds only the changes to the Kafka connection.
func withConnections(own, derived []string) []string {
	if len(own) == 0 {
		return derived
	}
	for _, text := range derived {
		if name, _, _ := strings.Cut(text, ": "); strings.Contains(name, "config.kafka.") {
			own = append(own, text)
		}
	}
	return own
}

// Apply carries out a plan that has no errors, and returns what was changed.
func (p *Planner) Apply(ctx context.Context, plan *Plan) ([]admin.LinkChange, error) {
	if len(plan.tokens) > 0 {
		if _, err := plan.tokensTo.control.ChangePolicy(ctx, access.Change{AddTokens: plan.tokens}); err != nil {
			return nil, fmt.Errorf("copy tokens to cluster %s: %w", plan.tokensTo.cluster.Name, err)
		}
	}
	for _, s := range p.sites {
		if s.cluster.Name == plan.Cluster {
			return s.apply(ctx, plan.Set)
		}
	}
	return nil, fmt.Errorf("cluster %s was not queried", plan.Cluster)
}
