package pairing

import (
	"errors"
	"slices"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

// Step is one write of the control plane.
type Step struct {
	// Name identifies the step among those of a plan, and completes "cluster X cannot ...".
	Name string
	// NeedsFolderTest is set if the step stores a schedule, whose storage folder the caller must test first.
	NeedsFolderTest bool
	// Chore is set if the catalogs are equal without the step.
	Chore bool
	// Run changes the cluster and next, a clone of its State. The caller stores both, or after an error neither.
	Run func(c Cluster, next *State) error
}

// ErrLater is the error of a step that waits for something which needs no operator.
var ErrLater = errors.New("not yet")

// Cluster carries out steps. Tables are named by their ids here.
type Cluster interface {
	// Create makes a table with as many of Site.Replicas as there are open nodes.
	Create(name string, partitions int32, envs map[string]string, readOnly string) (id int32, _ error)
	SetReplicas(id, count int32) error
	// Drop also removes the table's link of the pair, and Rename keeps it. Rename renames all tables or none.
	Drop(id int32) error
	Rename(names map[int32]string) error
	SetEnvs(id int32, envs map[string]string) error
	// SetReadOnly is for a table without links; "" = it accepts writes.
	SetReadOnly(id int32, why string)

	SetPolicy(access.Policy)
	// EditAllowedUsers covers all tables, also dropped ones.
	EditAllowedUsers(edit func(id int32, users []string) []string)

	// PutLink adds or changes a link.
	PutLink(LinkOrder) error
	// Switch starts a switchover of a link to this cluster, unless one is running.
	Switch(link string) error

	PutSchedule(*job.Schedule) error
	RemoveSchedule(name string)
	PutFeed(feed admin.FeedPart, table int32) error
	RemoveFeed(name string)
}

// Plan lists the steps that are due, the most urgent first. Any of them may run, and then the plan is outdated. New
// revocations, a change of the owner and a new catalog each come alone, because the other steps depend on them.
func (s *Site) Plan() []Step {
	for _, soleStep := range []func() *Step{s.revocationStep, s.ownershipStep, s.copyStep} {
		if step := soleStep(); step != nil {
			return []Step{*step}
		}
	}
	return slices.Concat(s.removalSteps(), s.readOnlySteps(), s.dropSteps(), s.renameSteps(), s.createSteps(), s.followSteps(),
		s.ownerSteps(), s.linkSteps(), s.settingSteps(), s.deliverySteps(), s.replicaSteps())
}

// ownerSteps returns the steps that only the owner takes: it enrols new and offered tables, forgets those that neither
// cluster has, and discards the pending changes that the other cluster has confirmed.
func (s *Site) ownerSteps() (steps []Step) {
	if !s.Owns() {
		return nil
	}
	if len(s.tablesToEnrol(s.State)) > 0 && s.Refusal() == "" { // Refusal says why the catalog cannot be changed here
		steps = append(steps, Step{Name: "add tables to the pair", Run: func(_ Cluster, next *State) error {
			s.revise(next)
			s.enrol(next)
			return nil
		}})
	}
	peer := s.compatiblePeerCatalog()
	// The remaining steps trust the peer's catalog, so that must be a copy of this owner's.
	peerFollows := peer != nil && peer.Owner == s.Site && peer.Term == s.Term
	if !peerFollows || s.hasLostRevisions() {
		return steps
	}
	steps = append(steps, s.acceptSteps(peer)...)
	peerTables := tablesByKey(peer)
	pending := unconfirmedChanges(&s.CatalogState, peer.Received) // Received is the revision that the peer has applied
	history := historySince(&s.CatalogState, peer.Received)
	// Neither cluster has a table for these members, so no copy could ever be made.
	for _, m := range filter(s.Members, func(m Member) bool { return !m.hasTable() && peerTables[m.Key].Copy == nil }) {
		steps = append(steps, Step{Name: "forget table " + m.Name, Run: func(_ Cluster, next *State) error { next.abandon(m); return nil }})
	}
	renamesConfirmed := len(pending) == 0 && slices.ContainsFunc(s.Members, func(m Member) bool { return m.RenameUnconfirmed })
	confirmedMore := len(pending) != len(s.Pending) || !slices.Equal(history, s.History)
	// TookOverByFailover lasts only until the peer follows, which it now does.
	if !s.TookOverByFailover && !confirmedMore && !renamesConfirmed {
		return steps
	}
	return append(steps, Step{Name: "note what has arrived", Chore: true, Run: func(_ Cluster, next *State) error {
		next.Pending = pending
		next.History = history
		next.TookOverByFailover = false
		if peer.Received >= s.UnconfirmedDrop {
			next.UnconfirmedDrop = 0
		}
		for i, m := range next.Members {
			next.Members[i].RenameUnconfirmed = m.RenameUnconfirmed && !renamesConfirmed
		}
		return nil
	}})
}
