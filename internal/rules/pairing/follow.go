package pairing

import (
	"bytes"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

// A cluster follows the owner in this order: revocations, the list of tables and settings, the tables
// themselves, their envs, and last the new grants and tokens.

// source returns the catalog to apply now, or nil (P2).
func (s *Site) source() *admin.Catalog {
	if p := s.followed(); p != nil && s.pendingRevocations() == 0 {
		return p
	}
	return nil
}

// copyStep stores the owner's tables and settings in one write, so that a takeover finds them as of one
// moment. It is nil if they are stored.
func (s *Site) copyStep() *Step {
	p := s.source()
	if p == nil {
		return nil
	}
	members := s.membersAfter(p)
	sameSetting := func(a, b admin.CatalogSetting) bool { return a.Key == b.Key && bytes.Equal(a.Value, b.Value) }
	if s.Owner == p.Owner && s.Term == p.Term && s.Revision >= p.Received && slices.Equal(members, s.Members) &&
		slices.Equal(s.Dropped, p.Dropped) && maps.EqualFunc(s.Settings, p.Settings, sameSetting) {
		return nil
	}
	return &Step{Name: "copy the catalog", Run: func(_ Cluster, next *State) error {
		next.Unsent = shorten(append(next.Unsent, unconfirmed(&s.CatalogState, p.Received)...), s.Site)
		next.Owner, next.Term, next.Revision = p.Owner, p.Term, max(s.Revision, p.Received)
		next.Resigned, next.Alone, next.Pending, next.History, next.LastDrop = false, false, nil, nil, 0
		next.Members, next.Dropped, next.Settings = members, p.Dropped, p.Settings
		for name := range s.settings(&s.PairPart) {
			if v, shared := p.Settings[name]; shared && s.Term == 0 { // the plan has listed it as overwritten
				next.Applied[name] = appliedSetting{Key: v.Key}
			}
		}
		next.Adopt = filter(next.Adopt, func(id int32) bool { return next.Member(id) == nil })
		return nil
	}}
}

// membersAfter returns the members by the owner's catalog, and those that are left here.
func (s *Site) membersAfter(p *admin.Catalog) (members []Member) {
	own := map[string]Member{}
	for _, m := range s.Members {
		own[m.Key] = m
	}
	for _, t := range filter(p.Tables, func(t admin.CatalogTable) bool { return s.Covers(t.Name) && !t.Offered }) {
		m := own[t.Key]
		if m.TableIdentity, m.Name, m.Home, m.Dropping, m.Stray = t.TableIdentity, t.Name, t.Home, false, false; m.ID == 0 {
			m.ID, m.Joining = s.adopted(&t)
		}
		m.Renamed = m.Renamed && s.Tables[m.ID].Name != m.Name
		members = append(members, m)
	}
	listed := (&State{Members: members}).byID()
	for _, m := range s.Members {
		if m.ID != 0 && listed[m.ID] == nil {
			m.Dropping = m.Dropping || dropped(p.Dropped, m.Key)
			if m.Stray = !m.Dropping; m.Stray {
				m.orphan()
			}
			members = append(members, m)
		}
	}
	return members
}

// adopted returns the table here that becomes the copy of the owner's, or 0. It has the same link, or the
// operator's plan has checked its rows.
func (s *Site) adopted(far *admin.CatalogTable) (id int32, joining bool) {
	if far.Copy != nil && far.Copy.Route != nil {
		for _, t := range s.Tables {
			if k := s.link(t); k != nil && k.Name == far.Link {
				return t.ID, far.Joining
			}
		}
	}
	if t := s.named(far.Name); t != nil && s.Member(t.ID) == nil && slices.Contains(s.Adopt, t.ID) {
		return t.ID, true
	}
	return 0, true
}

// followSteps applies the owner's envs, and then its grants and tokens.
func (s *Site) followSteps() (steps []Step) {
	p := s.source()
	if p == nil {
		return nil
	}
	if steps = s.envSteps(p); len(steps) > 0 {
		return steps
	}
	change, differs := s.policyChange(p)
	if !differs && s.Received == p.Revision {
		return nil
	}
	return []Step{{Name: "apply grants and tokens", Run: func(c Cluster, next *State) error {
		if slices.ContainsFunc(change.Grant, s.reachesFormerName) {
			return ErrLater
		}
		if next.Received = p.Revision; !differs {
			return nil
		}
		policy, err := replace(s.Policy, change)
		c.SetPolicy(policy)
		return err
	}}}
}

// reachesFormerName reports whether a grant covers a table that has lost its name at the owner, and not yet here.
func (s *Site) reachesFormerName(g access.Grant) bool {
	return slices.ContainsFunc(s.Members, func(m Member) bool {
		t := s.Tables[m.ID]
		return t != nil && g.Covers(t.Name) && (m.Dropping || !g.Covers(m.Name))
	})
}

func (s *Site) envSteps(p *admin.Catalog) (steps []Step) {
	far := farTables(p)
	for _, m := range s.Members {
		t, there := s.Tables[m.ID], far[m.Key].Copy
		if t == nil || there == nil || maps.Equal(sharedEnvs(t.Envs), sharedEnvs(there.Envs)) {
			continue
		}
		steps = append(steps, Step{Name: "set the envs of table " + t.Name, Run: func(c Cluster, _ *State) error {
			envs := cloneMap(t.Envs)
			maps.DeleteFunc(envs, func(env, _ string) bool { return !StaysLocal(env) })
			maps.Copy(envs, sharedEnvs(there.Envs))
			return c.SetEnvs(t.ID, envs)
		}})
	}
	return steps
}
