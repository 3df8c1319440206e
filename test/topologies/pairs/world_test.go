package pairs

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

const lease = 10 * time.Second

// kind is a pair's settings, and the tables with which it begins.
type kind struct {
	strict, activeActive bool
	tables               string
}

type world struct {
	kind
	sites              [2]*site
	now                time.Time
	connected, drained bool
	plant              func(*pairing.Site)

	trace   []string
	failure string
	// revoked has the sites at which each right must stay ended.
	revoked map[string][2]bool
	// accepted has the operators' changes by what they set, and listed their authors who were told of a loss.
	accepted map[string][]accepted
	listed   map[string]bool
}

type accepted struct{ by, value string }

func (w *world) clock() time.Time { return w.now }

func newWorld(k kind) *world {
	w := &world{kind: k, now: time.Unix(1_800_000_000, 0), revoked: map[string][2]bool{}, accepted: map[string][]accepted{}, listed: map[string]bool{}}
	w.sites = [2]*site{w.newSite(1), w.newSite(2)}
	first := w.sites[0]
	for name := range strings.FieldsSeq(k.tables) {
		_, _ = first.Create(name, 2, map[string]string{access.AllowedUsersEnv: "alice,bob"}, "")
		first.named(name).rows = name
	}
	first.policy.Grants = []access.Grant{grant}
	for fact, value := range first.facts() {
		w.accepted[fact] = []accepted{{"", value}}
	}
	w.settle()
	return w
}

func (w *world) newSite(id uint8) *site {
	s := &site{w: w, id: id, schedules: map[string]*job.Schedule{}, feeds: map[string]admin.FeedPart{}, asked: w.now}
	s.state, _ = new(pairing.Site).Configure(admin.PairPart{
		Name: "pair", Site: s.name(), Remote: linkplane.Name(3 - id), First: "1", Strict: w.strict, ActiveActive: w.activeActive, BackupTo: "file:///" + s.name(),
	}, nil)
	return s
}

func (w *world) next(what string) *world {
	n := *w
	n.trace, n.revoked, n.accepted, n.listed = append(slices.Clip(w.trace), what), maps.Clone(w.revoked), maps.Clone(w.accepted), maps.Clone(w.listed)
	n.sites, n.now = [2]*site{w.sites[0].clone(&n), w.sites[1].clone(&n)}, w.now.Add(time.Millisecond)
	return &n
}

func (w *world) fail(format string, args ...any) {
	if w.failure == "" {
		w.failure = fmt.Sprintf("%s\n%+v, after: %s", fmt.Sprintf(format, args...), w.kind, strings.Join(w.trace, "; "))
	}
}

// hear is one answer on the links, whose rows arrive too, and one on the catalog.
func (s *site) hear() (changed bool) {
	for _, t := range s.tables {
		if t.link() == nil {
			continue
		}
		far := cmp.Or(s.other().linked(t.link().Name), &table{plane: linkplane.New(3-s.id, s.w.clock)})
		changed = t.plane.Ask(far.plane) || changed
		if t.rows != "" && far.rows != "" && t.rows != far.rows {
			s.w.fail("writers: link %s connects the tables %s and %s", t.link().Name, t.rows, far.rows)
		} else if t.rows != far.rows && t.rows == "" && t.plane.StopReason(t.link()) == "" {
			t.rows, changed = far.rows, true
		} else if t.rows+far.rows == "" && far.link() != nil { // its only rows were in a table whose drop is undone
			t.rows, changed = "empty "+t.link().Name, true
		}
	}
	s.peer, s.asked = s.other().view().Catalog(), s.w.now
	return changed
}

// work runs all steps, and reports whether there were any.
func (s *site) work() bool {
	n := 0
	for ; n < 100 && s.step(); n++ {
		s.w.checkRevoked()
	}
	if n == 100 {
		s.w.fail("recovery: the steps of site %d do not end", s.id)
	}
	return n > 0
}

// settle exchanges answers until nothing changes.
func (w *world) settle() {
	w.connected, w.drained = true, true
	for round, calm := 0, 0; calm < 4; round++ {
		s := w.sites[round%2]
		if heard := s.hear(); s.work() || heard {
			calm = 0
			w.checkRoles()
		}
		if calm++; round == 100 {
			w.fail("recovery: the sites do not settle")
			break
		}
	}
	w.connected, w.drained = false, false
}

// pass lets all leases end, without a network.
func (w *world) pass() {
	w.now, w.drained = w.now.Add(2*lease), true
	for _, s := range w.sites {
		s.work()
	}
	w.drained = false
}

// joined lists the tables that the site commands act on.
func (s *site) joined() (list []*table) {
	for _, t := range s.tables {
		if m := s.state.Member(t.ID); t.link() != nil && !m.LeftOutOfFailover() {
			list = append(list, t)
		}
	}
	return list
}

// switchable names the links that a switchover takes: neither site has set their tables apart.
func (s *site) switchable() (links []string) {
	for _, t := range s.joined() {
		if slices.Contains(s.other().joined(), s.other().linked(t.link().Name)) {
			links = append(links, t.link().Name)
		}
	}
	return links
}

func (s *site) switchOver(most int) bool { return s.switchLinks(s.switchable(), most) }

func (s *site) switchLinks(links []string, most int) bool {
	moved := 0
	for _, name := range links {
		if t := s.linked(name); moved < most && s.fetch(t) {
			moved++
		}
	}
	return moved > 0
}

func (s *site) failOver() bool {
	list := slices.DeleteFunc(s.joined(), func(t *table) bool { return t.link().HasFencedPeer() || t.plane.Writer() && !s.w.activeActive })
	for _, t := range list {
		if t.plane.Run(func(roles *linkrole.Table) error { return roles.Fence(t.link().Name, "lost", false) }) != nil {
			return false
		}
	}
	s.w.pass()
	for _, t := range list {
		if err := t.turn(admin.TurnServing); err != nil {
			s.w.fail("recovery: %v", err)
		}
	}
	s.work()
	return len(list) > 0
}

// failBack begins as the command does, by waiting until the sites have settled.
func (w *world) failBack() (any bool) {
	w.settle()
	for _, s := range w.sites {
		for _, t := range s.tables {
			k := t.link()
			if k == nil || !k.HasFencedPeer() || s.other().linked(k.Name) == nil {
				continue
			}
			far := s.other().linked(k.Name)
			any = cmp.Or(far.turn(admin.TurnGone),
				far.plane.Run(func(roles *linkrole.Table) error { return roles.RollBack(k.Name, &admin.Yield{Number: k.FailoverID}) }),
				t.plane.Run(func(roles *linkrole.Table) error { return roles.SetFence(k.Name, new(admin.GiveUp)) })) == nil
		}
	}
	return any
}

// rebuild replaces a site that has nothing of its own with an empty one.
func (s *site) rebuild() bool {
	w, far := s.w, s.other()
	if far.view().Refusal() != "" || len(far.joined()) != len(far.tables) || !maps.Equal(s.facts(), far.facts()) || len(s.state.Pending) > 0 {
		return false
	}
	w.now = w.now.Add(time.Second)
	w.sites[s.id-1] = w.newSite(s.id)
	return true
}
