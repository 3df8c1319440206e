package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// SiteSpec makes a job act on several links between the same two clusters, or a failover on those with
// several lost clusters. It checks all of them before it changes any (handover.T6).
type SiteSpec struct {
	Action string   `json:"action"` // switchover, failover or failback
	Links  []string `json:"links"`
	// Reverts is Spec.Reverts by link.
	Reverts map[string]int64 `json:"reverts,omitempty"`
	// Automatic is for a failover that the control plane starts. It needs the witness's agreement.
	Automatic bool `json:"automatic,omitempty"`
}

// checkSite validates the spec of a job of KindSite.
func (s *Spec) checkSite() error {
	site := s.Site
	switch {
	case site == nil || s.Link != "" || len(site.Links) == 0 || s.WithinMS < 0:
		return errors.New(`the spec needs "site" with "links", and no "link"; "within_ms" must not be negative`)
	case !slices.Contains([]string{KindSwitchover, KindFailover, KindFailback}, site.Action):
		return fmt.Errorf("action %q: want switchover, failover or failback", site.Action)
	case len(slices.Compact(slices.Sorted(slices.Values(site.Links)))) != len(site.Links):
		return errors.New("a link is named twice")
	case site.Action == KindSwitchover && s.To == "":
		return errors.New(`a switchover of several links needs "to"`)
	}
	return nil
}

// SiteState is the state of each link of a job of KindSite.
type SiteState struct {
	// Links has reports that list only the partitions which a summary needs.
	Links map[string]*State `json:"links"`
	// Failed says why links have dropped out after the checks.
	Failed map[string]string `json:"failed,omitempty"`
	// MaxLoss is the witness's bound on an automatic failover, from the oldest recovery point.
	MaxLoss time.Duration `json:"max_loss_ns,omitempty"`
}

// Fencer is implemented by a Control that can fence off a cluster on several links at once.
type Fencer interface {
	Fence(ctx context.Context, q admin.Fence) (admin.Fenced, error)
}

// group runs the jobs of several links step by step. Its own Job stores their states. It consists
// of the links that the job names (Site.Links), which need not be a group of the links file.
type group struct {
	*Job
	members []*member
	// The links of a switchover wait for each other at these three points.
	allChecked  *rendezvous // so that no table refuses writes while others are still checked
	allReadOnly *rendezvous // so that one consistent cut follows the last writes of all
	allCaughtUp *rendezvous // so that all are marked as drained, or none
	syncPoints  [syncPointCount]*rendezvous
	pollers     chan struct{} // has an element for each link that polls at the full rate
	mu          sync.Mutex    // guards the members' working, and the errors that each collects

	cutsAsked sync.Map // has the names of the consistent groups whose cut was requested
}

// member is the job of one link. It implements its Journal, and stores nothing.
type member struct {
	Job
	steps    []step
	reload   func(context.Context) error
	failover *failover // nil for other actions
	working  bool      // it has not finished the current step
}

// newGroup makes a member for each link of a job of KindSite, with the state that the job has stored for it.
func newGroup(j *Job) *group {
	g := &group{Job: j, pollers: make(chan struct{}, pollersAtOnce)}
	if j.State.Site == nil {
		j.State.Site = &SiteState{Links: map[string]*State{}}
	}
	network := j.Network
	if !j.isSimulated() {
		network = withSharedRequests(network)
	}
	for _, name := range j.Site.Links {
		m := &member{Job: Job{Kind: j.Site.Action, Spec: j.Spec, Here: j.Here, Network: network, LoadLink: j.LoadLink, Clock: j.Clock, group: g, dryRun: j.dryRun}}
		m.Link = name
		m.Reverts = j.Site.Reverts[name]
		m.Site = nil
		m.Journal = m
		m.Salvage = j.Salvage
		if stored := j.State.Site.Links[name]; stored != nil {
			m.State = *stored
		}
		if m.Kind == KindFailover {
			m.failover = &failover{Job: &m.Job}
			m.steps, m.reload = m.failover.steps()
		} else {
			m.steps, m.reload = m.Job.steps()
		}
		g.members = append(g.members, m)
	}
	return g
}

func (*member) Enter(context.Context, string, time.Duration, string, any) error  { return nil }
func (*member) Decide(context.Context, string, time.Duration, string, any) error { return nil }

// Progress shows the text of the first link that has not finished the step.
func (m *member) Progress(_, _ int64, _, why string) {
	g := m.group
	g.mu.Lock()
	defer g.mu.Unlock()
	working := slices.DeleteFunc(slices.Clone(g.members), func(m *member) bool { return !m.working })
	if len(working) > 0 && working[0] == m {
		g.Journal.Progress(int64(len(g.members)-len(working)), int64(len(g.members)), "links", "link "+m.Link+": "+why)
	}
}

func (m *member) Retrying(err error) {
	if err != nil {
		m.Progress(0, 0, "", "retrying after: "+err.Error())
	}
}

// steps returns the steps of the group: each of a member's steps, run for all members.
func (g *group) steps() (steps []step) {
	last := len(g.members[0].steps) - 1
	for i, s := range g.members[0].steps {
		all := step{name: s.name, what: s.what, irrevocable: s.irrevocable}
		all.do = func(ctx context.Context) error { return g.advance(ctx, i, i == last) }
		if s.name == stepFencing { // one request fences all links, and no member retries it
			all.do, all.retried = g.fence, true
		}
		steps = append(steps, all)
	}
	return steps
}

// advance takes every link through its step i. The first step only checks, and one failure ends the
// job. After that a link's failure does not stop the others.
func (g *group) advance(ctx context.Context, i int, isLastStep bool) error {
	if drains := i > 0 && g.Site.Action == KindSwitchover && g.To != Both; drains { // with Both, no cluster stops its writes
		if err := g.prepareRendezvous(ctx); err != nil {
			return err
		}
	}
	if !g.isSimulated() { // a simulation runs the links one after the other, so none can wait
		running := slices.DeleteFunc(slices.Clone(g.Site.Links), func(name string) bool { return g.State.Site.Failed[name] != "" })
		for point := range g.syncPoints {
			g.syncPoints[point] = newRendezvous(running)
		}
	}
	errs := g.each(func(m *member) error {
		err := m.attempt(ctx, m.steps[i], m.reload)
		for _, point := range g.syncPoints { // the other links must not wait for one that has ended the step
			point.leave(m.Link, nil)
		}
		g.allChecked.leave(m.Link, err)
		g.allReadOnly.leave(m.Link, err)
		g.allCaughtUp.leave(m.Link, err)
		return err
	})
	// An interruption is no failure of a link, because the job resumes at this step.
	if i == 0 || ctx.Err() != nil {
		return cmp.Or(summarize(errs), ctx.Err())
	}
	site := g.State.Site
	for name, err := range errs {
		if site.Failed == nil {
			site.Failed = map[string]string{}
		}
		site.Failed[name] = err.Error()
	}
	if !isLastStep || len(site.Failed) == 0 {
		return nil
	}
	return stopf("%d of %s failed; repeat the command for them. %w", len(site.Failed), units.Plural(len(g.members), "link"), g.failures(errs))
}

// failures describes the links that have failed in any step. It leaves out those that were only undone because of
// another link, unless there are no others. The errors of the last step are preferred to their stored texts, because
// they keep their types.
func (g *group) failures(lastStep map[string]error) error {
	all := map[string]error{}
	for name, text := range g.State.Site.Failed {
		if all[name] = cmp.Or(lastStep[name], errors.New(text)); errors.Is(all[name], errOtherLink) {
			delete(all, name)
		}
	}
	return cmp.Or(summarize(all), summarize(lastStep))
}

// each runs do for the links that have not failed, all at once, and then collects their states.
func (g *group) each(do func(*member) error) map[string]error {
	errs, running := map[string]error{}, new(sync.WaitGroup)
	members := slices.DeleteFunc(slices.Clone(g.members), func(m *member) bool { return g.State.Site.Failed[m.Link] != "" })
	for _, m := range members {
		m.resumed = m.resumed || g.resumed
		m.State.Began = g.State.Began
		m.working = true
	}
	// Only a few links of a switchover run their checks at a time, unless an earlier attempt may have paused the
	// writes.
	writesMayBePaused := g.resumed && g.State.Step != stepChecking
	checkGate := newGate(g.Site.Action == KindSwitchover && !writesMayBePaused)
	for _, m := range members {
		run := func() {
			m.leaveCheckGate = checkGate.enter()
			err := do(m)
			m.leaveCheckGate()
			if err != nil { // the others may run into the same timeout, and should do so together
				checkGate.open()
			}
			g.mu.Lock()
			defer g.mu.Unlock()
			m.working = false
			if err != nil {
				errs[m.Link] = err
			}
		}
		if !g.isSimulated() {
			running.Go(run)
		} else {
			run()
		}
	}
	running.Wait()
	for _, m := range members {
		g.State.Site.Links[m.Link] = m.State.brief()
	}
	return errs
}

// namedErrors is how many links an error describes.
const namedErrors = 3

// summarize joins the errors of links. The result is a refusal if all of them are, and otherwise stops the job if any
// does.
func summarize(errs map[string]error) error {
	if len(errs) == 0 {
		return nil
	}
	var parts []string
	names := slices.Sorted(maps.Keys(errs))
	for _, name := range names[:min(len(names), namedErrors)] {
		parts = append(parts, fmt.Sprintf("link %s: %v", name, errs[name]))
	}
	if len(names) > namedErrors {
		parts = append(parts, "and "+units.Plural(len(names)-namedErrors, "more link"))
	}
	err := errors.New(strings.Join(parts, "\n"))
	switch all := slices.Collect(maps.Values(errs)); {
	case !slices.ContainsFunc(all, func(err error) bool { return !IsRefused(err) }):
		return asRefusal(err)
	case slices.ContainsFunc(all, stopsJob):
		return &stopError{error: err}
	}
	return err
}

// fence fences off the source on all links in one request. If an earlier attempt has fenced some, the
// decision is made, and the rest follow.
func (g *group) fence(ctx context.Context) error {
	reload := func(m *member) error { return m.reload(ctx) }
	if err := summarize(g.each(reload)); err != nil {
		return err
	}
	someFenced := slices.ContainsFunc(g.members, func(m *member) bool { return m.failover.hasFenced() })
	if !someFenced {
		if err := summarize(g.each(func(m *member) error { return m.failover.beforeFence(ctx) })); err != nil {
			return err
		}
	}
	// An automatic fence needs the witness's agreement, which an earlier attempt has if it has begun.
	q := admin.Fence{Automatic: g.Site.Automatic && !someFenced, RiskTwoWriters: g.RiskTwoWriters, Because: admin.Because{By: g.By, Why: g.fenceReason()}}
	for _, m := range g.members {
		if !m.failover.hasFenced() {
			q.Links = append(q.Links, admin.FencedLink{Name: m.Link, RecoveryPoint: m.failover.recoveryPoint(), Note: m.failover.fenceNote()})
		}
	}
	if len(q.Links) > 0 {
		answer, err := g.Network.Control(g.Here).(Fencer).Fence(ctx, q)
		if IsRefused(err) {
			return asRefusal(err)
		} else if err != nil {
			return err
		}
		g.State.Site.MaxLoss = time.Duration(answer.LossMS) * time.Millisecond
	}
	return summarize(g.each(func(m *member) error {
		err := m.failover.target.reload(ctx)
		m.State.Fence = m.failover.target.failoverID()
		return err
	}))
}

// prepareRendezvous makes the links of a switchover wait for each other before any is marked as drained, so that all
// switch or none. If an earlier attempt has marked one, the rest must follow, and so wait for nothing.
func (g *group) prepareRendezvous(ctx context.Context) error {
	if g.isSimulated() { // the links run one after the other
		return nil
	}
	g.allChecked = newRendezvous(g.Site.Links)
	g.allReadOnly = newRendezvous(g.Site.Links)
	g.allCaughtUp = newRendezvous(g.Site.Links)
	for _, m := range g.members {
		// No earlier attempt can have drained the link if there was none, if the link has no report
		// of its check, or if its target was the writer already (Unneeded).
		if r := m.State.Switchover; !g.resumed || r == nil || r.Unneeded {
			continue
		}
		s := &switchover{Job: &m.Job}
		onlyReload := step{retried: true, do: func(context.Context) error { return nil }}
		if err := m.attempt(ctx, onlyReload, s.reload); err != nil {
			continue // the link's own step reports the error
		}
		if s.hasSwitched() || s.source.Link.IsDrained() {
			g.allChecked = nil
			g.allReadOnly = nil
			g.allCaughtUp = nil
			break
		}
	}
	return ctx.Err()
}

// brief returns a copy of the state that keeps only one example of each kind of partition that a summary mentions, such
// as one that is being resynced (Seeding). The states of a thousand links then fit into one row.
func (s State) brief() *State {
	if s.Switchover != nil {
		r := *s.Switchover
		r.Partitions, s.Switchover = nil, &r
	}
	if s.Failover == nil {
		return &s
	}
	r := *s.Failover
	r.Partitions = firstOfEachKind(r.Partitions, func(o Origin) bool { return o.Seeding }, func(o Origin) bool { return o.Loading })
	if r.Kafka != nil {
		k := *r.Kafka
		k.Partitions = firstOfEachKind(k.Partitions, func(b export.Backlog) bool { return !b.Empty() },
			func(b export.Backlog) bool { return b.Gap }, func(b export.Backlog) bool { return b.Forked })
		r.Kafka = &k
	}
	s.Failover = &r
	return &s
}

// firstOfEachKind returns the first item of each kind.
func firstOfEachKind[T any](list []T, kinds ...func(T) bool) (found []T) {
	for _, is := range kinds {
		if i := slices.IndexFunc(list, is); i >= 0 {
			found = append(found, list[i])
		}
	}
	return found
}

// PlanSite checks every link of a job of KindSite, and changes nothing. For a failover, check is as in PlanFailover.
// Only a failback's states have Serving and Fence.
func (j *Job) PlanSite(ctx context.Context, check bool) (*SiteState, error) {
	plan := *j
	plan.dryRun = true
	g := newGroup(&plan)
	err := summarize(g.each(func(m *member) (err error) {
		if m.failover != nil {
			m.State.Failover, err = m.PlanFailover(ctx, check)
		} else if err = m.reload(ctx); err == nil {
			err = m.steps[0].do(ctx) // the first step only checks
		}
		return err
	}))
	return plan.State.Site, err
}
