package refill

import (
	"context"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// Loss is one merge of a partition.
type Loss struct {
	admin.LostRanges
	// Term is the newest raft term that the merged replicas have seen, or 0 if none of them says.
	Term uint64
}

// Losses lists the merges that have left some ranges.
func Losses(ctx context.Context, lost []admin.LostRanges, ask Ask) (list []Loss) {
	for _, l := range lost {
		if len(l.Merges) == 0 {
			list = append(list, Loss{LostRanges: l})
		}
		for _, sources := range l.Merges {
			loss := Loss{LostRanges: l}
			for _, s := range sources {
				replica := keys.ReplicaID{Partition: keys.PartitionID{Table: l.TableID, Index: l.Index}, Member: s.Member}
				if a, err := ask(ctx, s.Addr, &salvage.Query{Replica: replica}); err == nil { // New reports the others
					loss.Term = max(loss.Term, a.State.Term, a.State.LastTerm)
				}
			}
			list = append(list, loss)
		}
	}
	return list
}

// Position is where the log of a partition stood in a backup.
type Position struct {
	Term  uint64
	Epoch uint32 // 1 until a recovery loses writes
}

// Follows reports whether the loss is known to be later than a backup of its table, which then has the lost rows.
// The merged partition continues in a newer term, so no clock is involved.
func (l Loss) Follows(backup []Position) bool {
	switch count := int32(len(backup)); {
	case count != l.Partitions:
		return count < l.Partitions
	case l.Term == 0:
		return backup[l.Index].Epoch <= 1
	}
	return backup[l.Index].Term <= l.Term
}
