package linkrole

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
)

// Cluster is what the transitions need of the control plane that runs them.
type Cluster interface {
	// RemoteID returns the id of a remote cluster.
	RemoteID(name string) uint8
	// Session returns the volatile state of a link, which it creates if necessary.
	Session(link string) *Session
}

// Session is what one leader of a control plane knows of a link. The zero value is that of a new link.
type Session struct {
	Leases writelease.Site
	// Releasing counts the edits that wait for the peer to stop relying on the strict fence (R3).
	Releasing int
	// CutAsked is when the link's running switchover asked for a consistent cut, zero if it has not.
	CutAsked time.Time

	heard   PeerState // the peer's newest answer
	asked   time.Time // when that was requested
	changed time.Time // when the link's token or terms last changed here
	dropped time.Time // when the table's link to a third cluster that writes was removed
}

// hearsay is for how long an answer describes the present.
const hearsay = 4 * writelease.Every

// Table is the state machine of one table at one cluster, for one write of the control plane. Its
// transitions replace Links, which the caller stores unless a transition has failed. They take the names
// of existing links.
type Table struct {
	Links
	Cluster
	ID   uint8  // of this cluster
	Name string // of this cluster
	Now  time.Time
	// Number returns a new sync number, above all earlier ones. Only transitions call it.
	NextSyncID func() int64
	// Version4 is set from that cluster version on.
	Version4 bool
	// Idle reports whether all partitions are known to refuse the rows of a link that follows a failover. Only Answer calls it.
	RefusesRows func(*Link) bool
	// Outdated, if set, reports whether a partition may still get rows of a removed link. Only ReadPeer calls it.
	MayApplyRemovedLink func() bool
	// Syncing, if set, reports whether the latest resync of a link may be unfinished. Only ReadPeer calls it.
	Syncing func(*Link) bool
	// Reached returns the time of a link's source up to which all its writes are here. Only Obstacle calls it.
	Reached func(link string) time.Time
	// Changes describes the transitions so far.
	Changes []admin.LinkChange
}

// ErrInvalid is matched by the errors of requests that no state allows. Other errors depend on the state.
var ErrInvalid = errors.New("invalid request")

type invalidError struct{ error }

func (invalidError) Is(target error) bool { return target == ErrInvalid }

func invalidf(format string, args ...any) error { return invalidError{fmt.Errorf(format, args...)} }

func notATarget(k *Link) error {
	return fmt.Errorf("link %q does not write to this cluster: run the command at its target", k.Name)
}

// edit replaces a link with a copy, which it returns to be changed.
func (t *Table) edit(name, action, what string) *Link {
	t.Changes = append(t.Changes, admin.LinkChange{Kind: "link", Name: name, Action: action, What: what})
	return t.put(*t.Named(name))
}

func (t *Table) put(k Link) *Link {
	t.Links = append(t.without(k.Name), &k)
	slices.SortFunc(t.Links, func(a, b *Link) int { return cmp.Compare(a.Name, b.Name) })
	return &k
}

func (ls Links) without(name string) Links {
	return slices.DeleteFunc(slices.Clone(ls), func(k *Link) bool { return k.Name == name })
}

func (t *Table) terms(k *Link) writelease.Link { return k.LeaseLink(t.RemoteID(k.Remote)) }

// PeerLeaseLeft returns how long the other cluster of a link may still accept writes (writelease.W1).
func (t *Table) PeerLeaseLeft(k *Link) time.Duration {
	left, _ := t.Session(k.Name).Leases.Outstanding(t.terms(k), t.Now)
	return left
}

// LeaseEnd returns the end of the table's write lease: the earliest over its links that need one. It is
// zero if there is no such link, as after a rebuild of the control plane.
func (t *Table) LeaseEnd() (end time.Time) {
	first := true
	for _, k := range t.Links {
		if until := t.Session(k.Name).Leases.HeldUntil(); k.NeedsLease() && (first || until.Before(end)) {
			end, first = until, false
		}
	}
	return end
}

// peer returns what the other cluster of a link has said recently. It is zero if that is unknown.
func (t *Table) peer(k *Link) admin.LinkWord {
	if s := t.Session(k.Name); s.heard.Link != nil && t.Now.Sub(s.asked) <= hearsay {
		return *s.heard.Link
	}
	return admin.LinkWord{}
}

func (t *Table) peerWrites(k *Link) bool { return t.peer(k).Role == admin.RoleWriter }

// Attribution formats who requested a change, and why.
func Attribution(by, why string) string {
	return strings.TrimSuffix(cmp.Or(by, "an operator")+": "+why, ": ")
}
