package replica

import (
	"encoding/json"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// Names of the replica's metadata keys. They are part of the on-disk format.
const (
	ownConf    = "conf"     // configuration: JSON
	ownTable   = "table"    // table descriptor: JSON
	ownSweptTo = "swept-to" // u32 BE: the sweep may have removed rows that expired at or before it
)

// conf is the applied configuration of a group. Members change one at a time, so it is never joint.
type conf struct {
	Index   uint64   `json:"index"` // of the entry that made it
	Members []Member `json:"members"`
	// Epoch increases with each forced recovery, which breaks the log's continuity: see Host.Recover.
	Epoch uint64 `json:"epoch,omitempty"`
	// Floor is the last term of the previous epoch. Configuration changes up to it are dropped.
	Floor uint64 `json:"floor,omitempty"`
	// Repairs counts the epochs that have lost nothing, and so continue the streams; see Host.Repair.
	Repairs uint64 `json:"repairs,omitempty"`
	// Holes are those of the salvage that has made this configuration. The control plane takes them over.
	Holes salvage.Ranges `json:"holes,omitempty"`
}

func (c conf) state() *raftpb.ConfState {
	cs := &raftpb.ConfState{}
	for _, m := range c.Members {
		if m.Learner {
			cs.Learners = append(cs.Learners, m.Number)
		} else {
			cs.Voters = append(cs.Voters, m.Number)
		}
	}
	return cs
}

func (c conf) find(number uint64) (Member, bool) {
	i := slices.IndexFunc(c.Members, func(m Member) bool { return m.Number == number })
	if i < 0 {
		return Member{}, false
	}
	return c.Members[i], true
}

// with returns the configuration after a change, applied at index.
func (c conf) with(index uint64, change confChange) conf {
	next := conf{Index: index, Epoch: c.Epoch, Floor: c.Floor, Repairs: c.Repairs}
	for _, m := range c.Members {
		if m.Number != change.Member.Number {
			next.Members = append(next.Members, m)
		}
	}
	if change.Kind != confRemove {
		m := change.Member
		m.Learner = change.Kind == confAddLearner
		next.Members = append(next.Members, m)
	}
	slices.SortFunc(next.Members, func(a, b Member) int { return int(a.Number) - int(b.Number) })
	return next
}

type confKind string

const (
	confAddLearner confKind = "add-learner"
	confPromote    confKind = "promote"
	confRemove     confKind = "remove"
)

// confChange is the context of a raftpb.ConfChange. Term is the term in which it was decided
// (replica.P2).
type confChange struct {
	Kind   confKind `json:"kind"`
	Member Member   `json:"member"`
	Term   uint64   `json:"term"`
}

func (c confChange) raft() (*raftpb.ConfChange, error) {
	ctx, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	kind := raftpb.ConfChangeAddNode
	switch c.Kind {
	case confAddLearner:
		kind = raftpb.ConfChangeAddLearnerNode
	case confRemove:
		kind = raftpb.ConfChangeRemoveNode
	case confPromote:
	}
	return &raftpb.ConfChange{Type: kind.Enum(), NodeId: new(c.Member.Number), Context: ctx}, nil
}

func parseConfChange(data []byte) (confChange, *raftpb.ConfChange, error) {
	cc := &raftpb.ConfChange{}
	if err := proto.Unmarshal(data, cc); err != nil {
		return confChange{}, nil, fmt.Errorf("read configuration change: %w", err)
	}
	var c confChange
	if err := json.Unmarshal(cc.GetContext(), &c); err != nil {
		return confChange{}, nil, fmt.Errorf("read context of configuration change: %w", err)
	}
	if c.Member.Number != cc.GetNodeId() || c.Member.Number == 0 {
		return confChange{}, nil, fmt.Errorf("configuration change of member %d names member %d", cc.GetNodeId(), c.Member.Number)
	}
	return c, cc, nil
}

func readConf(e *engine.Engine) (conf, error) {
	var c conf
	raw, ok, err := e.Own(ownConf)
	if err != nil || !ok {
		return c, err
	}
	if err := json.Unmarshal(raw, &c); err != nil {
		return c, fmt.Errorf("read configuration record: %w", err)
	}
	return c, nil
}

func mustJSON(v any) []byte {
	data, err := json.Marshal(v)
	if err != nil { // cannot happen for this package's types
		panic(fmt.Sprintf("marshal %T: %v", v, err))
	}
	return data
}

// memberNodes maps members to the nodes that they last sent from. A learner needs it to respond to
// a leader that is not in its configuration.
type memberNodes map[uint64]keys.NodeID
