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

// Session is what one leader of a control plane knows of a link, and does not store. The zero value is that of a new link.
type Session struct {
	Leases writelease.Site
	// Releasing counts the edits that wait for the peer to stop relying on the strict fence (R3).
	Releasing int
	// CutAsked is when the link's running switchover asked for a consistent cut, zero if it has not.
	CutAsked time.Time

	answer        PeerState // the peer's newest
	askedAt       time.Time // when that answer was requested
	reportedAt    time.Time // when the newest answer that confirmed the peer's role was requested
	namedWriterAt time.Time // when the newest answer that named a third cluster as the writer was requested
	changedAt     time.Time // when the link's token or fence last changed here
	linkRemovedAt time.Time // when the table's link with a third cluster that writes was removed
}

// answerLifetime is for how long an answer of the peer describes the present.
const answerLifetime = 4 * writelease.Every

// answerIsFresh reports whether the newest answer was requested after the link's last change here.
func (s *Session) answerIsFresh() bool { return !s.askedAt.Before(s.changedAt) }

// Table is the state machine of one table at one cluster, for one write of the control plane. Its
// transitions replace Links, which the caller stores unless a transition has failed. They take the names
// of existing links.
type Table struct {
	Links
	Cluster
	ID   uint8  // of this cluster
	Name string // of this cluster
	Now  time.Time
	// NextSyncID returns a number above all that it has returned before. Only transitions call it.
	NextSyncID func() int64
	// Version4 says that this cluster has cluster version 4 or later, so that none of its nodes can
	// run release 0.3.0. It may then store third clusters' failovers, report the token's epoch, and
	// cut the tables of a group together.
	Version4 bool
	// RefusesRows reports whether all partitions are known to refuse the rows of a link that has a ThirdFailover.
	// Only AnswerPeer calls it.
	RefusesRows func(*Link) bool
	// MayApplyRemovedLink, if set, reports whether a partition may still get rows of a removed link. Only ApplyPeerLinks calls it.
	MayApplyRemovedLink func() bool
	// Syncing, if set, reports whether the latest resync of a link may be unfinished. Only ApplyPeerLinks calls it.
	Syncing func(*Link) bool
	// Reached returns the time of a link's source up to which all its writes are here. Only FailoverObstacle calls it.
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

// edit is put for the link with a name, and adds the change to Changes.
func (t *Table) edit(name, action, what string) *Link {
	t.Changes = append(t.Changes, admin.LinkChange{Kind: "link", Name: name, Action: action, What: what})
	return t.put(*t.Named(name))
}

// put adds a copy of a link, in place of any with its name. It returns the copy, for the caller to change.
func (t *Table) put(k Link) *Link {
	t.Links = append(t.without(k.Name), &k)
	slices.SortFunc(t.Links, func(a, b *Link) int { return cmp.Compare(a.Name, b.Name) })
	return &k
}

// linkWith returns a link with the cluster that has an id, or nil.
func (t *Table) linkWith(id uint8) *Link {
	return t.find(func(k *Link) bool { return t.RemoteID(k.Remote) == id })
}

// recentReport returns what the peer of a link has said of itself within answerLifetime, or the zero value.
func (t *Table) recentReport(k *Link) admin.LinkWord {
	if s := t.Session(k.Name); s.answer.Link != nil && t.Now.Sub(s.askedAt) <= answerLifetime {
		return *s.answer.Link
	}
	return admin.LinkWord{}
}

// peerIsWriter reports whether the peer of a link has recently said that it is the table's writer.
func (t *Table) peerIsWriter(k *Link) bool { return t.recentReport(k).Role == admin.RoleWriter }

// peerIsLinkedWith reports whether the peer of k has said that its table is linked with a third cluster.
func (t *Table) peerIsLinkedWith(k *Link, third string) bool {
	return k.PeerFacts != nil && hasCluster(k.PeerFacts.Partners, t.RemoteID(third))
}

func hasCluster(list []admin.ClusterRef, id uint8) bool {
	return slices.ContainsFunc(list, func(c admin.ClusterRef) bool { return c.ID == id })
}

// peerMayBeOlder reports whether the peer of k may run release 0.3.0 or earlier, which reports
// nothing about third clusters. That is so if it has never sent a report (PeerFacts). A peer that
// was upgraded can be rolled back until it has cluster version 4, so below that version its latest
// answer must have a report too.
func (t *Table) peerMayBeOlder(k *Link) bool {
	s := t.Session(k.Name)
	return k.PeerFacts == nil || !k.PeerFacts.Version4 && s.answer.Link == nil
}

// Attribution formats who requested a change, and why.
func Attribution(by, why string) string {
	return strings.TrimSuffix(cmp.Or(by, "an operator")+": "+why, ": ")
}
