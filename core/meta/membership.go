package meta

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
)

// MemberRole is a node's role in the control plane's raft group.
type MemberRole string

// The roles.
const (
	MemberVoter   MemberRole = "voter"
	MemberLearner MemberRole = "learner" // catching up
	MemberJoining MemberRole = "joining" // wanted, but not in raft's configuration
)

// MemberStatus is a member of the control plane with its role.
type MemberStatus struct {
	MetaMember
	Role MemberRole
}

// ErrMembershipRefused is wrapped when a membership change is unsafe or invalid. Nothing was done.
var ErrMembershipRefused = errors.New("membership change refused")

// Membership reports and changes the members of the control plane. It must not call the Service.
type Membership interface {
	// Members lists the members by node id, and the nodes that operators have removed.
	Members() (members []MemberStatus, removed []keys.NodeID)
	// Leader returns the member to send callers to, given the leader that the local replica knows.
	Leader(byRaft keys.NodeID) (MetaMember, bool)
	// Add and Remove durably record a change, which the leader then completes in the background.
	// Both are idempotent. With dryRun they only check it.
	Add(ctx context.Context, node keys.NodeID, dryRun bool) error
	Remove(ctx context.Context, node keys.NodeID, dryRun bool) error
}

// fixedMembers is the Membership of a service that was given only Options.Members.
type fixedMembers []MetaMember

var errFixedMembers = fmt.Errorf("%w: this control plane has fixed members", ErrMembershipRefused)

func (f fixedMembers) Add(context.Context, keys.NodeID, bool) error    { return errFixedMembers }
func (f fixedMembers) Remove(context.Context, keys.NodeID, bool) error { return errFixedMembers }

func (f fixedMembers) Members() (members []MemberStatus, removed []keys.NodeID) {
	for _, m := range f {
		members = append(members, MemberStatus{MetaMember: m, Role: MemberVoter})
	}
	return members, nil
}

func (f fixedMembers) Leader(byRaft keys.NodeID) (MetaMember, bool) {
	for _, m := range f {
		if m.Node == byRaft && byRaft != 0 {
			return m, true
		}
	}
	return MetaMember{}, false
}

// memberAddrs lists the members whose addresses are known.
func (o *Options) memberAddrs() (addrs []metaapi.NodeAddr) {
	members, _ := o.Membership.Members()
	for _, m := range members {
		if m.ClientAddr != "" {
			addrs = append(addrs, metaapi.NodeAddr{Node: m.Node, PeerAddr: m.PeerAddr, ClientAddr: m.ClientAddr})
		}
	}
	return addrs
}

// NoteJoin adds the event for a completed Join. A leader that is lost right now omits it.
func (s *Service) NoteJoin(q *metaapi.Join) {
	s.command(func(tx *tx) {
		tx.event("member", fmt.Sprint(q.Node), "joined", nil, "node %d joined the control plane with an empty replica: %.300s", q.Node, q.Why)
	}, func(outcome) {})
}

// The actions of events about membership changes.
const (
	memberAdded   = "added"
	memberRemoved = "removed"
)

// memberAPI serves a membership change on the leader.
func (s *Service) memberAPI(action string, change func(context.Context, keys.NodeID, bool) error) func(*http.Request, none) (none, outcome) {
	return func(r *http.Request, _ none) (none, outcome) {
		node, err := pathNode(r)
		if err != nil {
			return nil, badRequest(err)
		}
		s.changingMembers.Lock()
		defer s.changingMembers.Unlock()
		dryRun, bound := r.FormValue("dry_run") == "true", false
		out := s.view(func(l *leading) outcome {
			bound = len(l.state.boundTables()) > 0
			if action == memberRemoved {
				return l.checkOthersCommit(node)
			}
			return done
		})
		if out.ok() && (dryRun || bound) { // its roll call tells the site of a new member
			out = memberOutcome(change(r.Context(), node, true))
		}
		if out.ok() && bound {
			out = s.view(func(l *leading) outcome { return l.checkMemberSites(node, action == memberAdded) })
		}
		if !out.ok() || dryRun {
			return nil, out
		}
		if out = memberOutcome(change(r.Context(), node, false)); out.ok() {
			// The members are no row of this package, so a leader that is lost right now omits the event.
			s.callerOf(r).command(func(tx *tx) {
				tx.event("member", fmt.Sprint(node), action, nil, "node %d is being %s as a member of the control plane", node, action)
			}, func(outcome) {})
		}
		return nil, out
	}
}

func memberOutcome(err error) outcome {
	if errors.Is(err, ErrMembershipRefused) {
		return failed(wire.ErrInvalidState, "%v", err)
	} else if err != nil { // changes are idempotent, so the caller may retry
		return failed(wire.ErrServiceNotActive, "%v", err)
	}
	return done
}
