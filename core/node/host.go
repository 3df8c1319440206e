package node

import (
	"encoding/json"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
)

// Group is a replica as the control plane's orders and the node's own duties need it. *replica.Group has all of it.
type Group interface {
	Replica
	Ordered
	Sweeper
	Gated
	Seeded
	Status() replica.Status
	// Confirm calls done once a quorum has confirmed that this member leads; see replica.Group.
	Confirm(done func(error))
	// SetTable proposes a new descriptor of the table. done is called once and must not block.
	SetTable(table json.RawMessage, done func(error))
}

// Ordered carries out orders about the members of a group. What was ordered for another configuration is an error and does nothing.
type Ordered interface {
	AddLearner(m replica.Member, confIndex uint64) error
	Promote(member, confIndex uint64) error
	RemoveMember(member, confIndex uint64) error
	TransferLeader(to uint64) error
}

// Gated is a replica that waits, after the node's start, until its disk is known to be the right one.
type Gated interface {
	// Admit lets the replica take part in its group. A replica that runs is not changed.
	Admit()
	// Hold stops the replica until it is removed.
	Hold(reason error)
}

// Sweeper removes expired rows and tombstones.
type Sweeper interface {
	// Sweepable says which rows may be removed at now, seconds since keys.EpochUnixSeconds; see replica.Group.
	Sweepable(now uint32) func(mutation.Value) bool
	// ProposeSweep proposes the removal of rows, each conditional on its timetag. It takes rows over. done is called once and must not
	// block.
	// It may read the engine, so it must not be called inside a read.
	ProposeSweep(rows []mutation.Mutation, done func(error))
}

// Seeded is a replica that gets rows of another cluster other than by its stream.
type Seeded interface {
	Receive(r *replica.Received)
	// Seeds are the seeds that the partition has got or is getting.
	Seeds() []stream.Seeding
	StoreSeed(s *stream.Seeding, done func(error))
	Repair(rows []replica.Repair, done func(replica.RepairResult))
}

// Host holds the replicas of a node. ReplicaHost makes one of a *replica.Host.
type Host interface {
	Create(spec replica.Spec) error
	Remove(id keys.ReplicaID) error
	// Recover makes a replica the only voter of its group, in a new epoch. One that has that epoch is left alone.
	Recover(id keys.ReplicaID, epoch uint64) error
	// Find returns the replica of a partition, nil if there is none.
	Find(p keys.PartitionID) Group
	// All lists the replicas of tables, in no particular order.
	All() []Group
	// Failed lists the replicas on disk that could not be opened, with the reason.
	Failed() map[keys.ReplicaID]string
	SetClusterID(id uint8)
	// ClusterID is what was set last, 0 before.
	ClusterID() uint8
	SetDiskFull(full bool)
	// HasPlace says whether there is a directory in which new replicas can be made.
	HasPlace() bool
}

// controlPlane is the group of the control plane itself, which is no business of its orders, nor of clients.
var controlPlane = keys.PartitionID{}

// ReplicaHost is the replicas of tables among the groups of a *replica.Host.
type ReplicaHost struct{ *replica.Host }

// Find implements Host.
func (h ReplicaHost) Find(p keys.PartitionID) Group {
	if g := h.Group(p); g != nil && p != controlPlane {
		return g
	}
	return nil
}

// All implements Host.
func (h ReplicaHost) All() (all []Group) {
	h.Each(func(g *replica.Group) {
		if g.ID().Partition != controlPlane {
			all = append(all, g)
		}
	})
	return all
}

var (
	_ Host  = ReplicaHost{}
	_ Group = (*replica.Group)(nil)
)
