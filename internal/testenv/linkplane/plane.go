// Package linkplane is the control plane of one linked table, in memory, for simulations. It stores the
// results of package linkrole as core/meta does, and has no rule of its own.
package linkplane

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
)

// Plane is the state of one cluster. A cluster's name is its id, which has one digit.
type Plane struct {
	linkrole.Links
	ID  uint8
	Now func() time.Time
	// Idle is that of linkrole.Table. By default, nodes stop at once.
	Idle func(*linkrole.Link) bool
	// Outdated and Syncing are those of linkrole.Table.
	Outdated func() bool
	Syncing  func(*linkrole.Link) bool
	// Silent makes the cluster say and hear nothing of third ones, like release 0.3.0.
	Silent bool
	// Unfinalized keeps it below cluster version 4.
	Unfinalized bool
	// Removed has the open failovers of removed links, by remote cluster id.
	Removed [10]*admin.OpenFailover

	sessions map[string]*linkrole.Session
	last     int64 // of the sync numbers
}

// New returns a plane without links.
func New(id uint8, now func() time.Time) *Plane {
	return &Plane{ID: id, Now: now, Idle: func(*linkrole.Link) bool { return true }, sessions: map[string]*linkrole.Session{}}
}

// Clone returns an independent copy, with another clock.
func (p *Plane) Clone(now func() time.Time) *Plane {
	c := New(p.ID, now)
	c.Links = p.Links
	c.Removed = p.Removed
	c.last = p.last
	for name, s := range p.sessions {
		c.sessions[name] = new(*s)
	}
	return c
}

// Name returns that of the cluster with an id.
func Name(id uint8) string { return "0123456789"[id : id+1] }

// Remote returns the cluster as others know it.
func (p *Plane) Remote() admin.Remote { return admin.Remote{Name: Name(p.ID), ID: p.ID} }

// RemoteID implements linkrole.Cluster.
func (p *Plane) RemoteID(name string) uint8 { return name[0] - '0' }

// Session implements linkrole.Cluster.
func (p *Plane) Session(link string) *linkrole.Session {
	if p.sessions[link] == nil {
		p.sessions[link] = new(linkrole.Session)
	}
	return p.sessions[link]
}

// Table returns the state machine, to be asked.
func (p *Plane) Table() *linkrole.Table {
	return &linkrole.Table{
		Links: p.Links, Cluster: p, ID: p.ID, Name: Name(p.ID), Now: p.Now(), Version4: !p.Unfinalized,
		RefusesRows: p.Idle, Syncing: p.Syncing, MayApplyRemovedLink: p.Outdated, Reached: p.reached,
	}
}

// reached takes a link that runs to be current.
func (p *Plane) reached(link string) (at time.Time) {
	if p.StopReason(p.Named(link)) == "" {
		at = p.Now()
	}
	return at
}

// Terms returns what a link's leases depend on.
func (p *Plane) Terms(k *linkrole.Link) writelease.Link { return k.LeaseLink(p.RemoteID(k.Remote)) }

// Run stores the results of transitions, unless they fail.
func (p *Plane) Run(transitions func(t *linkrole.Table) error) error {
	t := p.Table()
	t.NextSyncID = func() int64 { p.last++; return p.last }
	err := transitions(t)
	if err == nil {
		p.Links = t.Links
	}
	return err
}

// Edit removes and applies links.
func (p *Plane) Edit(e linkrole.Edit, remove []string, parts ...admin.LinkPart) error {
	return p.Run(func(t *linkrole.Table) error {
		for _, name := range remove {
			t.Remove(name)
		}
		for _, part := range parts {
			e.Applied = append(e.Applied, part.Name)
			if err := t.Apply(part, 1, p.Removed[p.RemoteID(part.Remote)], e); err != nil {
				return err
			}
		}
		if refusals := t.EndEdit(p.Links, e); len(refusals) > 0 {
			return refusals[0]
		}
		t.BeginLeases(p.Links, p.Writer())
		for _, part := range parts {
			if p.Named(part.Name) == nil {
				p.Removed[p.RemoteID(part.Remote)] = nil
			}
		}
		for _, name := range remove {
			if k := p.Named(name); k.Inbound != nil || k.HasFencedPeer() {
				p.Removed[p.RemoteID(k.Remote)] = k.OpenFailover()
			}
		}
		return nil
	})
}

// Elect forgets what a new leader would not know.
func (p *Plane) Elect() {
	clear(p.sessions)
	for _, k := range p.Links {
		p.Session(k.Name).Leases = *writelease.Resume(p.Terms(k), p.Now())
	}
}

// Answer answers a peer about a link, which this cluster may lack.
func (p *Plane) Answer(link string) linkrole.PeerState {
	if p.Named(link) == nil {
		return linkrole.PeerState{Terms: new(admin.LeaseTerms)}
	}
	return p.Table().AnswerPeer(link)
}

// Hear takes a peer's answer, and reports whether a link has changed.
func (p *Plane) Hear(link string, w linkrole.PeerState, asked time.Time) (changed bool) {
	before := p.Links
	_ = p.Run(func(t *linkrole.Table) error { t.ApplyPeerState(link, w, asked); return nil }) // it cannot fail
	changed = !slices.Equal(before, p.Links)
	if t := p.Table(); !changed || !t.WouldChange(link, w, asked) {
		t.RecordPeerState(link, w, asked)
	}
	return changed
}

// Ask is one request to a peer, answered at once. It reports whether a link has changed.
func (p *Plane) Ask(peer *Plane) (changed bool) {
	for _, k := range p.Links {
		if p.RemoteID(k.Remote) == peer.ID {
			w := peer.Answer(k.Name)
			if p.Silent || peer.Silent {
				w.Link = nil
			}
			changed = p.Hear(k.Name, w, p.Now()) || changed
			if !p.Silent && p.Table().NeedsPeerLinks(p.Named(k.Name)) {
				p.read(peer, k.Name)
			}
		}
	}
	return changed
}

// read lists a peer's links, whose resyncs end unless it is Syncing.
func (p *Plane) read(peer *Plane, link string) {
	far := linkrole.PeerLinks{Resolved: map[string]int64{}}
	for _, k := range peer.Links {
		f := peer.Describe(k.Name)
		if peer.StopReason(k) == "" && (peer.Syncing == nil || !peer.Syncing(k)) {
			f.In = &admin.LinkSide{States: map[string]int{metaapi.LinkRunning: 1}}
		}
		if k.Name == link { // as with security
			f.DecidedFor = k.DecidedFor
		}
		if peer.Silent {
			f.TableRole = nil
		}
		far.Links = append(far.Links, &f)
		if p.Named(link).AwaitsDecision(&f) {
			far.Resolved[k.Name] = 0
			if k.ResolutionSyncID == k.SyncID {
				far.Resolved[k.Name] = k.SyncID
			}
		}
	}
	_ = p.Run(func(t *linkrole.Table) error { // neither transition can fail
		if why := t.ApplyPeerLinks(link, far); why != "" {
			return peer.Run(func(t *linkrole.Table) error { return t.Resync(link, &admin.Because{Why: why}) })
		}
		return nil
	})
}

// Describe returns the status of a link, without the reports of nodes.
func (p *Plane) Describe(link string) admin.Link {
	out := p.Table().Describe(link)
	if k := p.Named(link); k.Witness != nil {
		out.Automatic = &admin.Automatic{Unconfirmable: p.Session(link).Leases.WhyUnconfirmable(p.Terms(k), p.Now())}
	}
	return out
}
