//suite:norace
package pairs

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var (
	depthFlag = flag.Int("depth", 0, "steps of the exploration, 0 = by the tier")
	seedsFlag = flag.Int("seeds", 0, "random histories of each kind of pair, 0 = by the tier")
)

var kinds = []kind{{strict: true, tables: "a"}, {strict: true, tables: "a b"}, {tables: "a"}, {activeActive: true, tables: "a"}}

var grant = access.Grant{Principal: "carol", Role: access.Read, Table: "a"}

// action is a step at a site. It reports false if it is refused, or does nothing.
type action struct {
	name string
	do   func(*site) bool
}

// command is an operator's change, which pairing.Record judges.
func command(name string, change func(s *site, by string) bool) action {
	return action{name, func(s *site) bool {
		before, by := s.clone(s.w), fmt.Sprint("step ", len(s.w.trace))
		if !change(s, by) || maps.Equal(before.facts(), s.facts()) {
			return false
		}
		next, err := before.view().Record(pairing.Request{After: s.view(), By: by})
		if err != nil || next == s.state || len(next.Members) < len(s.state.Members) && next.Revision == s.state.Revision { // or it stays local
			return false
		}
		s.state = next
		s.w.note(s, by, before.facts())
		return true
	}}
}

// onA is a command on the table that is called a.
func onA(name string, change func(s *site, a *table, by string) bool) action {
	return command(name, func(s *site, by string) bool { return s.named("a") != nil && change(s, s.named("a"), by) })
}

var actions = []action{
	command("create", func(s *site, by string) bool {
		for _, name := range []string{"a", "b", "c"} {
			if id, err := s.Create(name, 2, nil, ""); err == nil {
				s.byID(id).rows = by
				return true
			}
		}
		return false
	}),
	onA("drop", func(s *site, a *table, _ string) bool { return s.Drop(a.ID) == nil }),
	onA("rename", func(s *site, a *table, _ string) bool { return s.Rename(map[int32]string{a.ID: "c"}) == nil }),
	command("swap", func(s *site, _ string) bool {
		a, b := s.named("a"), s.named("b")
		return b != nil && (a == nil || s.Drop(a.ID) == nil) && s.Rename(map[int32]string{b.ID: "a"}) == nil
	}),
	onA("set an env", func(_ *site, a *table, by string) bool { a.setEnv("default_ttl", by); return true }),
	onA("list or unlist", func(_ *site, a *table, _ string) bool {
		a.setEnv(access.AllowedUsersEnv, map[bool]string{true: "alice", false: "alice,bob"}[slices.Contains(a.users(), "bob")])
		return true
	}),
	onA("remove the list", func(_ *site, a *table, _ string) bool { a.setEnv(access.AllowedUsersEnv, ""); return true }),
	command("grant or revoke", func(s *site, _ string) bool {
		s.policy.Grants = []access.Grant{grant}[len(s.policy.Grants):]
		return true
	}),
	command("add or remove a schedule and a feed", func(s *site, by string) bool {
		if len(s.schedules)+len(s.feeds) > 0 || s.named("a") == nil {
			clear(s.schedules)
			clear(s.feeds)
			return true
		}
		s.schedules["daily"] = &job.Schedule{Name: "daily", Kind: "backup", Cron: by, Spec: json.RawMessage(`{"all":true,"to":"file:///own"}`)}
		s.feeds["f"] = admin.FeedPart{Name: "f", Table: "a", Spec: fmt.Appendf(nil, "%q", by)}
		return true
	}),
	{"hear, and take one step", func(s *site) bool { heard := s.hear(); return s.step() || heard }},
	{"hear", func(s *site) bool { s.hear(); return s.step() && s.work() }},
	{"switch", func(s *site) bool { return s.switchOver(len(s.tables)) }},
	{"switch one table", func(s *site) bool { return len(s.joined()) > 1 && s.switchOver(1) }},
	{"fail over", (*site).failOver},
	{"rebuild", (*site).rebuild},
	{"fail back", func(s *site) bool { return s.id == 1 && s.w.failBack() }},
	{"settle", func(s *site) bool {
		before := s.w.sites[0].state
		if s.id == 2 {
			s.w.settle()
		}
		return before != s.w.sites[0].state
	}},
	{"time passes", func(s *site) bool {
		if s.id == 2 || !slices.ContainsFunc(s.w.sites[:], func(o *site) bool { return s.w.now.Sub(o.asked) < lease }) {
			return false
		}
		s.w.pass()
		return true
	}},
}

// after returns the checked state after the ith action of the two sites, or nil.
func (w *world) after(i int) *world {
	a := actions[i/2]
	n := w.next(fmt.Sprintf("%s at %d", a.name, i%2+1))
	if !a.do(n.sites[i%2]) && n.failure == "" {
		return nil
	}
	n.check()
	return n
}

func (w *world) recovered() string {
	n := w.next("recover")
	n.recover()
	return n.failure
}

// explore returns the first failure, and counts the states.
func (w *world) explore(depth int, states *int) string {
	*states++
	failure := w.recovered()
	for i := 0; i < 2*len(actions) && depth > 0 && failure == ""; i++ {
		if n := w.after(i); n != nil {
			failure = n.explore(depth-1, states)
		}
	}
	return failure
}

func TestAllOrders(t *testing.T) {
	depth := testenv.Count(2, testenv.Soak(3, 4))
	if *depthFlag > 0 {
		depth = *depthFlag
	}
	for _, k := range kinds {
		states := 0
		if failure := newWorld(k).explore(depth, &states); failure != "" {
			t.Error(failure)
		}
		t.Logf("%+v: %d states", k, states)
	}
}

// replay returns the failure of a history, without the actions that are refused.
func (w *world) replay(history []int) string {
	for _, i := range history {
		if n := w.after(i); n != nil && w.failure == "" {
			w = n
		}
	}
	return w.recovered()
}

// walk returns the shortened failure of a random history.
func (w *world) walk(seed int) string {
	r := rand.New(rand.NewPCG(uint64(seed), 1))
	history := make([]int, 10+r.IntN(70))
	for i := range history {
		history[i] = r.IntN(2 * len(actions))
	}
	failure := w.replay(history)
	for i := len(history) - 1; i >= 0 && failure != ""; i-- {
		shorter := slices.Concat(history[:i], history[i+1:])
		if f := w.replay(shorter); f != "" {
			history, failure, i = shorter, f, len(shorter)
		}
	}
	return failure
}

func TestLongHistories(t *testing.T) {
	for _, k := range kinds {
		w := newWorld(k)
		for seed := range max(*seedsFlag, testenv.Count(10, testenv.Soak(100, 5000))) {
			if failure := w.walk(seed); failure != "" {
				t.Errorf("seed %d: %s", seed, failure)
				break
			}
		}
	}
}

func TestCheckersFindPlantedFaults(t *testing.T) {
	edit := func(change func(*pairing.State)) func(*pairing.Site) {
		return func(s *pairing.Site) { s.State = s.Clone(); change(s.State) }
	}
	onTables := func(change func(*pairing.Table)) func(*pairing.Site) {
		return func(s *pairing.Site) {
			for _, t := range s.Tables {
				change(t)
			}
		}
	}
	for checker, c := range map[string]struct {
		history string
		plant   func(*pairing.Site)
	}{
		"owners":   {"fail over at 2", onTables(func(t *pairing.Table) { t.LeaseLapsed = false })},
		"writers":  {"create at 1; fail over at 2; create at 2", onTables(func(t *pairing.Table) { t.ReadOnly = "by hand" })},
		"revoked":  {"fail over at 2; grant or revoke at 1", edit(func(s *pairing.State) { clear(s.Revocations) })},
		"status":   {"add or remove a schedule and a feed at 1", edit(func(s *pairing.State) { clear(s.Settings); clear(s.AppliedSettings) })},
		"recovery": {"drop at 1", edit(func(s *pairing.State) { s.Dropped = nil })},
		"lost":     {"set an env at 1; fail over at 2", edit(func(s *pairing.State) { s.Pending = nil })},
	} {
		w, history := newWorld(kinds[1]), parse(c.history)
		if failure := w.replay(history); failure != "" {
			t.Errorf("without a fault: %s", failure)
		}
		if w.plant = c.plant; !strings.HasPrefix(w.replay(history), checker+":") {
			t.Errorf("checker %s: got %q", checker, w.replay(history))
		}
	}
}

// take returns the state after steps such as "drop at 1; settle at 2", of which none may be refused.
func (w *world) take(t *testing.T, history string) *world {
	t.Helper()
	for _, i := range parse(history) {
		if w = w.after(i); w == nil || w.failure != "" {
			t.Fatalf("%s: step %q: %+v", history, actions[i/2].name, w)
		}
	}
	return w
}

func parse(history string) (list []int) {
	for step := range strings.SplitSeq(history, "; ") {
		name, site, _ := strings.Cut(step, " at ")
		list = append(list, 2*slices.IndexFunc(actions, func(a action) bool { return a.name == name })+int(site[0]-'1'))
	}
	return list
}

func TestNewTableHasTheWritersOfAnActiveActivePair(t *testing.T) {
	for history, both := range map[string]bool{
		"create at 1; settle at 2":                           true,
		"switch at 2; settle at 2; create at 2; settle at 2": false,
		"fail over at 2; create at 2; fail back at 1":        false,
	} {
		w := newWorld(kinds[3]).take(t, history)
		first, second := w.sites[0], w.sites[1]
		if first.writes(first.named("b")) != both || !second.writes(second.named("b")) || !first.view().Status().InStep {
			t.Errorf("%s: %s", history, first.describe())
		}
	}
}

func TestReturnedWriterDropsATableAtOnce(t *testing.T) {
	w := newWorld(kind{tables: "a b"}).take(t, "fail over at 2; drop at 2; hear at 1")
	if w.sites[0].named("a") != nil {
		t.Error(w.sites[0].describe())
	}
}

func TestFailoverKeepsATableThatTheWriterHasLost(t *testing.T) {
	for _, tables := range []string{"a", ""} {
		w := newWorld(kind{strict: true, tables: tables})
		old := w.sites[0]
		w = w.take(t, "create at 1; settle at 2")
		w.sites[0] = old.clone(w) // on old disks, with a history that was too full to show the gap
		w.sites[0].state = old.state.Clone()
		w.sites[0].state.Revision += 1000
		w.settle()
		if tables != "" { // the failover leaves the lost table out
			w = w.take(t, "fail over at 2")
			for i := range 12 { // no switchover can fetch it, because its real link would be diverged
				w.sites[i%2].hear()
				w.sites[i%2].work()
			}
		}
		s := w.sites[1]
		lost := s.tables[len(s.tables)-1]
		if !strings.Contains(s.describe(), "--link "+lost.link().Name) {
			t.Errorf("%q: no remedy in %s", tables, s.describe())
		}
		testenv.Must(t, lost.plane.Run(func(roles *linkrole.Table) error { return roles.Fence(lost.link().Name, "lost", true) }))
		w.pass()
		testenv.Must(t, lost.turn(admin.TurnServing))
		s.work()
		if failure := w.recovered(); failure != "" {
			t.Errorf("%q: %s", tables, failure)
		}
	}
}

func TestGrantAfterARepeatedRevocationStays(t *testing.T) {
	for history, stays := range map[string]bool{
		"grant or revoke at 1; fail over at 2; grant or revoke at 2; grant or revoke at 2; fail back at 1": true,
		"fail over at 2; grant or revoke at 2; grant or revoke at 2; grant or revoke at 1; fail back at 1": false,
	} {
		for _, k := range kinds[:3] {
			for _, s := range newWorld(k).take(t, history).sites {
				if slices.Contains(s.policy.Grants, grant) != (stays && k.strict) { // nothing else proves the order
					t.Errorf("%+v: %s: %s", k, history, s.describe())
				}
			}
		}
	}
}

func TestOwnerOnOldDisksNeverRevertsTheStandby(t *testing.T) {
	lost := []string{"set an env at 1", "add or remove a schedule and a feed at 1", "remove the list at 1", "create at 1"}
	for _, unconfirmed := range []bool{false, true} { // when the disks were copied
		for _, change := range lost {
			for changes := range 4 {
				w := newWorld(kinds[2])
				if unconfirmed {
					w = w.take(t, "set an env at 1")
				}
				old := w.sites[0]
				w = w.take(t, change+"; settle at 2")
				want := w.sites[1].facts()
				w.sites[0] = old.clone(w)
				for range changes {
					w = w.next("on old disks")
					actions[parse("set an env at 1")[0]/2].do(w.sites[0])
				}
				w.settle()
				owner, standby := w.sites[0], w.sites[1]
				if !maps.Equal(standby.facts(), want) || !strings.Contains(standby.describe(), "has lost changes") || owner.view().Refusal() == "" {
					t.Fatalf("%s, and %d changes on old disks: %s", change, changes, standby.describe())
				}
				w = w.take(t, "fail over at 2; fail back at 1")
				if unsent := w.sites[1].view().Status().Unsent; len(unsent) < changes {
					t.Errorf("%s: %d changes on old disks, and unsent %v", change, changes, unsent)
				}
			}
		}
	}
}

func TestOldDisksOfAnyEarlierRoleNeverRevertTheStandby(t *testing.T) {
	history := strings.Split("set an env at 1; switch at 2; hear at 1; settle at 2; set an env at 2; settle at 2; switch at 1; hear at 2; settle at 2; "+
		"set an env at 1; create at 1; add or remove a schedule and a feed at 1; settle at 2", "; ")
	for copied := range len(history) - 3 {
		for writer := range 2 {
			w := newWorld(kinds[2])
			var old *site
			for i, step := range history {
				if i == copied {
					old = w.sites[0]
				}
				w = cmp.Or(w.after(parse(step)[0]), w)
			}
			want := w.sites[1].facts()
			w.sites[0] = old.clone(w)
			w.settle()
			w.sites[writer].switchOver(1)
			w.settle()
			returned, kept := w.sites[0], w.sites[1]
			cured := maps.Equal(returned.facts(), want)
			if !maps.Equal(kept.facts(), want) || !cured && !strings.Contains(kept.describe(), "has lost changes") {
				t.Errorf("disks from before %q (%d), and writer %d: %s\nand %s", history[copied], copied, writer+1, kept.describe(), returned.describe())
			}
		}
	}
}

func TestNameOfATableThatAFailoverLeftOutHasOneWriter(t *testing.T) {
	history := parse("create at 1; hear at 2; remove the list at 1; hear at 1; fail over at 2; swap at 2; create at 2")
	if failure := newWorld(kinds[0]).replay(history); failure != "" {
		t.Error(failure)
	}
	history = parse("fail over at 2; swap at 2; fail back at 1; create at 2; hear at 1; list or unlist at 2; fail over at 1; swap at 1; " +
		"hear at 2; hear, and take one step at 2; create at 1")
	if failure := newWorld(kinds[1]).replay(history); failure != "" {
		t.Error(failure)
	}
}
