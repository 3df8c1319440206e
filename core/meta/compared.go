package meta

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin/comparison"
)

// DueComparisons lists the partitions whose regular comparison is due and can start. It is empty
// on members that do not lead.
func (s *Service) DueComparisons(every time.Duration) (due []comparison.Partition) {
	s.view(func(l *leading) outcome {
		now := s.opts.Now()
		for _, p := range l.state.sortedPartitions() {
			if p.Compared.Due(now, l.state.tables[p.ID.Table].CreateUnix, every) && l.comparisonWaits(p) == "" {
				due = append(due, l.comparison(p))
			}
		}
		return done
	})
	return due
}

// Comparison describes a partition for a comparison of its replicas.
func (s *Service) Comparison(id keys.PartitionID) (c comparison.Partition, err error) {
	if out := s.view(func(l *leading) outcome {
		p := l.state.partitions[id]
		if p == nil {
			return failed(wire.ErrObjectNotFound, "there is no partition %s", id)
		}
		c = l.comparison(p)
		return done
	}); !out.ok() {
		err = errors.New(out.hint)
	}
	return c, err
}

func (l *leading) comparison(p *partition) comparison.Partition {
	c := comparison.Partition{
		ID: p.ID, Membership: comparison.Membership{Epoch: p.Epoch, ConfIndex: p.ConfIndex},
		Leader: l.parts.ledBy(p), Waits: l.comparisonWaits(p), Record: p.Compared,
	}
	for _, m := range p.Members {
		if !m.Learner {
			c.Voters = append(c.Voters, m.Member)
		}
	}
	return c
}

// comparisonWaits says why a partition cannot be compared now, or could not spare a replica that differs.
func (l *leading) comparisonWaits(p *partition) string {
	if err := l.requireVersion(metaapi.Version4, "a comparison of replicas"); err != nil {
		return err.Error()
	}
	for _, m := range p.all() {
		if trouble := l.nodes.troubleOf(p, m); trouble != "" {
			return fmt.Sprintf("replica on node %d: %s", m.Node, trouble)
		}
	}
	switch t := l.state.tables[p.ID.Table]; {
	case t.Status != metaapi.TableAvailable || t.Filling != "":
		return "the table is not available"
	case t.ReplicaCount < 2:
		return "the table has only one replica"
	case l.nodes.level() < Steady:
		return "the meta level allows no repairs: see pegasus cluster info"
	case t.Split != nil:
		return "the table is being split"
	case p.Operator != nil || p.Recover != 0 || p.voters() != int(t.ReplicaCount):
		return "its replicas are being moved or rebuilt"
	case l.parts.ledBy(p) == 0:
		return "it has no leader"
	}
	return ""
}

// comparisonOverdue is false where no comparison is expected.
func (l *leading) comparisonOverdue(t *metaapi.Table, p *partition) bool {
	return t.ReplicaCount > 1 && p.Compared.Overdue(l.s.opts.Now(), t.CreateUnix, l.s.opts.CompareEvery) &&
		l.requireVersion(metaapi.Version4, "a comparison of replicas") == nil
}

// RecordComparison stores c.Record, unless the partition's voters have changed or it cannot be compared now.
func (s *Service) RecordComparison(ctx context.Context, c comparison.Partition) error {
	return s.ask(ctx, "record the comparison", func(tx *tx) outcome {
		old := tx.state().partitions[c.ID]
		if old == nil || old.Epoch != c.Epoch || old.ConfIndex != c.ConfIndex {
			return failed(wire.ErrInvalidState, "its replicas have changed")
		}
		if why := tx.l.comparisonWaits(old); why != "" {
			return failed(wire.ErrInvalidState, "%s", why)
		}
		if name := tx.state().tables[c.ID.Table].Name; c.Record.Disputed && !old.Compared.Disputed {
			tx.event("table", name, "disputed", []string{name},
				"the replicas of partition %d of %s have different rows, and no majority agrees", c.ID.Index, name)
		}
		p := old.clone()
		p.Compared = c.Record
		// Not putPartition: neither routes nor placement change.
		tx.stage(partitionRow(p.ID), put(partitionRow(p.ID), encodeRow(p)), func(st *state) { st.partitions[p.ID] = p })
		return done
	})
}
