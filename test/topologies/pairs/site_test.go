package pairs

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

// table is a live table. rows says which creation's rows it has, "" = none.
type table struct {
	admin.TableCopy
	plane          *linkplane.Plane
	readOnly, rows string
}

func (t *table) link() *linkrole.Link {
	if len(t.plane.Links) == 0 {
		return nil
	}
	return t.plane.Links[0]
}

func (t *table) lapsed() bool {
	k := t.link()
	return k != nil && k.IsActiveSource() && k.NeedsLease() && t.plane.Table().LeaseEnd().Before(t.plane.Now())
}

func (s *site) writes(t *table) bool {
	end := s.state.LeaseEnd(t.ID, func(id int32) *linkrole.Table { return s.byID(id).plane.Table() })
	return t.readOnly == "" && t.plane.Writer() && (t.link() == nil || !t.link().NeedsLease() || end.After(s.w.now))
}

// site implements pairing.Cluster as core/meta does, and has no rule of its own.
type site struct {
	w         *world
	id        uint8
	state     *pairing.State
	tables    []*table
	lastID    int32
	policy    access.Policy
	schedules map[string]*job.Schedule
	feeds     map[string]admin.FeedPart
	peer      *admin.Catalog
	asked     time.Time
}

func (s *site) name() string { return linkplane.Name(s.id) }
func (s *site) other() *site { return s.w.sites[2-s.id] }

func (s *site) clone(w *world) *site {
	c := *s
	c.w, c.tables, c.schedules, c.feeds = w, nil, maps.Clone(s.schedules), maps.Clone(s.feeds)
	for _, t := range s.tables {
		c.tables = append(c.tables, &table{t.TableCopy, t.plane.Clone(w.clock), t.readOnly, t.rows})
	}
	return &c
}

func (s *site) find(is func(*table) bool) *table {
	if i := slices.IndexFunc(s.tables, is); i >= 0 {
		return s.tables[i]
	}
	return nil
}

func (s *site) named(name string) *table {
	return s.find(func(t *table) bool { return t.Name == name })
}
func (s *site) byID(id int32) *table { return s.find(func(t *table) bool { return t.ID == id }) }
func (s *site) linked(link string) *table {
	return s.find(func(t *table) bool { return t.plane.Named(link) != nil })
}

func (s *site) view() *pairing.Site {
	v := &pairing.Site{
		State: s.state, ClusterID: s.id, RemoteID: 3 - s.id, Now: s.w.now, Tables: map[int32]*pairing.Table{}, Policy: s.policy,
		Schedules: s.schedules, Feeds: s.feeds, LastPeerCatalog: s.peer, PeerAskedAt: s.asked,
		LinkIsDrained: func(*linkrole.Link) bool { return s.w.drained },
		CopyIsCurrent: func(k *linkrole.Link) bool {
			t := s.linked(k.Name)
			return t.rows != "" && s.other().linked(k.Name) != nil && t.plane.StopReason(k) == ""
		},
	}
	for _, t := range s.tables {
		v.Tables[t.ID] = &pairing.Table{TableCopy: t.TableCopy, Links: t.plane.Links, ReadOnly: t.readOnly, LeaseLapsed: t.lapsed()}
	}
	if s.w.plant != nil {
		s.w.plant(v)
	}
	return v
}

// step runs one step, and reports whether there was one.
func (s *site) step() bool {
	for _, step := range s.view().Plan() {
		next, tables := s.state.Clone(), slices.Clone(s.tables)
		if err := step.Run(s, next); err == nil {
			for _, c := range next.Unsent[min(len(s.state.Unsent), len(next.Unsent)):] {
				for _, t := range tables {
					if strings.HasPrefix(c.What, "table "+t.Name+" is DROPPED") {
						s.w.listed["name of "+t.rows], s.w.listed["feed f"] = true, true
					}
				}
				s.w.listed[c.By] = c.By != "" && !strings.HasPrefix(c.What, "create table") // that is kept
			}
			s.state = next
			return true
		}
	}
	return false
}

func (s *site) Create(name string, partitions int32, envs map[string]string, readOnly string) (int32, error) {
	if s.named(name) != nil {
		return 0, fmt.Errorf("table %s exists", name)
	}
	s.lastID++
	s.tables = append(s.tables, &table{
		TableCopy: admin.TableCopy{ID: s.lastID, Name: name, CreateUnix: s.w.now.Unix(), Partitions: partitions, Envs: envs, Available: true},
		plane:     linkplane.New(s.id, s.w.clock), readOnly: readOnly,
	})
	return s.lastID, nil
}

func (s *site) withoutFeeds(id int32) error {
	for _, f := range s.feeds {
		if f.Table == s.byID(id).Name {
			return fmt.Errorf("table %s has a feed", f.Table)
		}
	}
	return nil
}

func (s *site) Drop(id int32) error {
	err := s.withoutFeeds(id)
	if err == nil {
		s.tables = slices.DeleteFunc(s.tables, func(t *table) bool { return t.ID == id })
	}
	return err
}

func (s *site) Rename(names map[int32]string) error {
	for id, name := range names {
		if t := s.named(name); t != nil && names[t.ID] == "" || s.withoutFeeds(id) != nil {
			return fmt.Errorf("cannot rename to %s", name)
		}
	}
	for id, name := range names {
		t := s.byID(id)
		if t.Name = name; t.link() != nil {
			t.plane.Links = linkrole.Links{new(*t.link())}
			t.link().Table = name
		}
	}
	return nil
}

func (s *site) SetEnvs(id int32, envs map[string]string) error { s.byID(id).Envs = envs; return nil }
func (s *site) SetReplicas(_, _ int32) error                   { return nil }
func (s *site) SetReadOnly(id int32, why string)               { s.byID(id).readOnly = why }
func (s *site) SetPolicy(p access.Policy)                      { s.policy = p }
func (s *site) PutSchedule(c *job.Schedule) error              { s.schedules[c.Name] = c; return nil }
func (s *site) RemoveSchedule(name string)                     { delete(s.schedules, name) }
func (s *site) PutFeed(f admin.FeedPart, _ int32) error        { s.feeds[f.Name] = f; return nil }
func (s *site) RemoveFeed(name string)                         { delete(s.feeds, name) }

func (t *table) users() []string { return access.AllowedUsers(t.Envs[access.AllowedUsersEnv]) }

func (t *table) setEnv(env, value string) {
	envs := map[string]string{}
	maps.Copy(envs, t.Envs)
	envs[env], t.Envs = value, envs
}

func (s *site) EditAllowedUsers(edit func(int32, []string) []string) {
	for _, t := range s.tables {
		if left := edit(t.ID, t.users()); !slices.Equal(left, t.users()) {
			t.setEnv(access.AllowedUsersEnv, cmp.Or(strings.Join(left, ","), access.Nobody))
		}
	}
}

func (s *site) PutLink(q pairing.LinkOrder) error {
	t := s.named(q.Table)
	if o := s.linked(q.Name); o != nil && o != t {
		return fmt.Errorf("link %s exists", q.Name)
	}
	part := admin.LinkPart{Name: q.Name, Table: q.Table, Remote: s.state.Remote, Stream: new(admin.LinkStream), Inbound: &admin.LinkInbound{Source: q.PeerTable.Name}}
	if part.Spec, _ = json.Marshal(q.Route); s.state.Strict {
		part.RoleMS = lease.Milliseconds()
	}
	if q.Route.From != s.name() && !s.state.ActiveActive {
		part.ReadOnly = "a standby"
	}
	return t.plane.Run(func(roles *linkrole.Table) error {
		err := roles.Apply(part, t.ID, nil, linkrole.Edit{Since: s.w.now})
		if q.WritesAtPeer {
			err = cmp.Or(err, roles.MoveToken(q.Name, &admin.TurnQuery{Turn: admin.TurnGone, If: metaapi.AnyTurn}))
		}
		roles.BeginLeases(t.plane.Links, t.readOnly == "")
		t.readOnly = ""
		return err
	})
}

func (s *site) Switch(link string) error {
	if s.w.connected {
		s.fetch(s.linked(link))
	}
	return pairing.ErrLater
}

func (t *table) turn(to metaapi.Turn) error {
	return t.plane.Run(func(roles *linkrole.Table) error {
		return roles.MoveToken(t.link().Name, &admin.TurnQuery{Turn: to, If: metaapi.AnyTurn})
	})
}

// fetch is a switchover of one table to this site. Package topologies explores those that are interrupted.
func (s *site) fetch(t *table) bool {
	far := s.other().linked(t.link().Name)
	if far == nil || t.plane.Writer() && !far.plane.Writer() || t.link().HasFencedPeer() || far.link().HasFencedPeer() || t.rows == "" {
		return false
	}
	if s.other().state.MayHandOver(s.other().peer) != nil {
		return false
	}
	t.plane.Ask(far.plane)
	err := cmp.Or(far.turn(admin.TurnLeaving), far.turn(admin.TurnLeft), t.turn(admin.TurnServing), far.turn(admin.TurnGone))
	far.plane.Ask(t.plane)
	return err == nil
}
