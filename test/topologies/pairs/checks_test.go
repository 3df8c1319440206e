package pairs

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// facts describes a site's catalog without package pairing. The names of rights begin with "may".
func (s *site) facts() map[string]string {
	facts := map[string]string{}
	for _, t := range s.tables {
		rows := t.rows
		if m := s.state.Member(t.ID); rows == "" && m != nil { // a copy that is still empty
			if far := s.other().find(func(o *table) bool { n := s.other().state.Member(o.ID); return n != nil && n.Key == m.Key }); far != nil {
				rows = far.rows
			}
		}
		if facts["name of "+rows] = t.Name; t.Envs["default_ttl"] != "" {
			facts["ttl of "+rows] = t.Envs["default_ttl"]
		}
		if slices.Contains(t.users(), "bob") {
			facts["may use "+rows] = "bob"
		}
	}
	for _, g := range s.policy.Grants {
		facts["may "+g.String()] = "yes"
	}
	for name, c := range s.schedules {
		facts["schedule "+name] = c.Cron
	}
	for name, f := range s.feeds {
		facts["feed "+name] = string(f.Spec)
	}
	return facts
}

// note records an accepted change of a site's facts.
func (w *world) note(s *site, by string, before map[string]string) {
	after := s.facts()
	all := maps.Clone(before)
	maps.Copy(all, after)
	for fact := range all {
		switch {
		case before[fact] == after[fact]:
		case !strings.HasPrefix(fact, "may "):
			w.accepted[fact] = append(slices.Clip(w.accepted[fact]), accepted{by, after[fact]})
		case after[fact] != "":
			delete(w.revoked, fact)
		case !strings.HasPrefix(fact, "may use ") || after["name of "+fact[len("may use "):]] != "":
			at := w.revoked[fact]
			at[s.id-1] = true
			w.revoked[fact] = at
		}
	}
}

func (w *world) checkRevoked() {
	for right, at := range w.revoked {
		for i, s := range w.sites {
			if at[i] && s.facts()[right] != "" {
				w.fail("revoked: %q is back at site %d", right, s.id)
			}
		}
	}
}

func (w *world) checkRoles() {
	if !w.strict {
		return
	}
	a, b := w.sites[0], w.sites[1]
	if a.view().Refusal() == "" && b.view().Refusal() == "" {
		w.fail("owners: both sites accept changes")
	}
	for _, t := range a.tables {
		if a.writes(t) && b.find(func(o *table) bool { return (o.Name == t.Name || o.rows == t.rows) && b.writes(o) }) != nil {
			w.fail("writers: both sites accept writes to table %s", t.Name)
		}
	}
}

// check runs the checkers of one state.
func (w *world) check() {
	w.checkRoles()
	for i, s := range w.sites {
		v := s.view()
		for right, at := range w.revoked {
			if at[i] && v.Status().PendingRevocations == 0 {
				w.revoked[right] = [2]bool{true, true}
			}
		}
		if v.LastPeerCatalog, v.PeerAskedAt = s.other().view().Catalog(), w.now; v.Status().InStep && !maps.Equal(s.facts(), s.other().facts()) {
			w.fail("status: site %d calls %v and %v equal", s.id, s.facts(), s.other().facts())
		}
	}
	w.checkRevoked()
}

// recover does what the statuses advise, and checks the result.
func (w *world) recover() {
	for w.failBack() && w.failure == "" { // it settles first
	}
	for _, s := range w.sites {
		if strings.Contains(s.view().Refusal(), "site switch") && s.switchOver(len(s.tables)) {
			w.settle()
		}
	}
	w.decideForgotten()
	w.dropEmptied()
	w.check()
	for _, s := range w.sites {
		p := s.view().Status()
		if !p.InStep || p.PendingRevocations > 0 || slices.ContainsFunc(p.Tables, func(t admin.PairTable) bool { return t.Unprotected != "" }) {
			w.fail("recovery: site %d ends with %s", s.id, s.describe()+"\nand "+s.other().describe())
		}
		if s.state.Owns() && s.find(func(t *table) bool { return !s.writes(t) || t.rows == "" }) != nil {
			w.fail("recovery: the owner is not the writer of all tables: %s", s.describe())
		}
	}
	w.checkLost()
}

// decideForgotten ends the wait for a failback that cannot follow, because the other site has dropped the table
// since its failover. pegasus link status asks for that decision.
func (w *world) decideForgotten() {
	for _, s := range w.sites {
		for _, t := range s.tables {
			k := t.link()
			if s.state.Owns() && k != nil && k.NeedsFailback() {
				_ = t.plane.Run(func(roles *linkrole.Table) error {
					return roles.RollBack(k.Name, &admin.Yield{Number: k.PeerFailoverID})
				}) // the checks follow
				w.settle()
			}
		}
	}
}

// dropEmptied repeats a drop that a failover has undone, if it had removed the table's only rows.
func (w *world) dropEmptied() {
	drop := command("", func(s *site, _ string) bool {
		t := s.find(func(t *table) bool { return strings.HasPrefix(t.rows, "empty") })
		maps.DeleteFunc(s.feeds, func(_ string, f admin.FeedPart) bool { return t != nil && f.Table == t.Name })
		return t != nil && s.Drop(t.ID) == nil
	})
	for _, s := range w.sites {
		for s.view().Refusal() == "" && drop.do(s) {
			w.settle()
		}
	}
}

func (w *world) checkLost() {
	facts := w.sites[0].facts()
	for fact, changes := range w.accepted {
		if rows, is := strings.CutPrefix(fact, "ttl of "); is && facts["name of "+rows] == "" || strings.HasPrefix(fact, "may ") {
			continue
		}
		// A change that is listed as unsent may have arrived without its confirmation.
		for _, c := range slices.Backward(append([]accepted{{}}, changes...)) {
			if c.value == facts[fact] {
				break
			}
			if !w.listed[c.by] && !w.listed[fact] {
				w.fail("lost: %s is %q, although %s has made it %q", fact, facts[fact], cmp.Or(c.by, "the start"), c.value)
				break
			}
		}
	}
}

func (s *site) describe() string {
	p := s.view().Status()
	text := fmt.Sprintf("owner %q, refusal %q, problems %q, tables %v, members %+v, facts %v, steps", p.Owner, p.Refusal, p.Problems, p.Tables, s.state.Members, s.facts())
	for _, step := range s.view().Plan() {
		text += " [" + step.Name + "]"
	}
	return text
}
