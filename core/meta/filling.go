package meta

import (
	"context"
	"fmt"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
)

// NewTable describes a table that a job creates and fills.
type NewTable struct {
	Name       string
	Partitions int32
	Replicas   int32 // 0 = the cluster's default
	Envs       map[string]string
	// RestoredMicros becomes metaapi.Table.RestoredMicros.
	RestoredMicros uint64
}

// Fill creates a table for a job to fill (metaapi.Table.Filling), and returns its id once all its
// partitions have members. A repeated call by the same job returns the same table.
func (s *Service) Fill(ctx context.Context, job string, t NewTable) (id int32, err error) {
	err = s.ask(ctx, fmt.Sprintf("create table %s", t.Name), func(tx *tx) outcome {
		if old := tx.state().tableByName(t.Name); old != nil && old.Filling == job {
			id = old.ID
			return done
		}
		o := wire.CreateAppOptions{PartitionCount: t.Partitions, ReplicaCount: t.Replicas, Envs: tx.l.restorableEnvs(t.Envs)}
		made, out := tx.createTable(t.Name, o, filling{job: job, restoredMicros: t.RestoredMicros})
		id = made
		return out
	})
	if err != nil {
		return 0, err
	}
	placed := make(chan error, 1)
	s.mu.Lock()
	s.awaitPlaced(id, func(err error) { placed <- err })
	s.unlock()
	answer, err := wait(ctx, placed)
	if err == nil {
		err = answer
	}
	return id, err
}

// Filled lets a table that a job has filled become available to clients. It is idempotent.
func (s *Service) Filled(ctx context.Context, job string, id int32) error {
	return s.ask(ctx, fmt.Sprintf("open table %d", id), func(tx *tx) outcome {
		old := tx.state().tables[id]
		if old == nil || old.Filling != "" && old.Filling != job {
			return failed(wire.ErrAppNotExist, "job %s is not filling a table with id %d", job, id)
		}
		if old.Filling == "" {
			return done
		}
		t := *old
		t.Filling = ""
		tx.putTable(&t)
		return done
	})
}

// Unfill drops a table that a job was filling, without retaining its data. It succeeds if there is
// no such table.
func (s *Service) Unfill(ctx context.Context, job, name string) error {
	return s.ask(ctx, "remove table "+name, func(tx *tx) outcome {
		old := tx.state().tableByName(name)
		if old == nil || old.Filling != job {
			return done
		}
		t := *old
		t.Status = metaapi.TableDropped
		t.DropUnix = tx.now.Unix()
		t.DropExpireUnix = tx.now.Unix()
		tx.putTable(&t)
		tx.l.log.Info("removing a table that its job did not finish filling", "table", t.Name, "id", t.ID, "job", job)
		return done
	})
}

// beingFilled reports whether a running job fills the table.
func (tx *tx) beingFilled(t *metaapi.Table) bool {
	j, err := tx.l.s.board.Get(t.Filling)
	return err == nil && !j.Ended()
}

// ask runs a command and waits until it is durable. what prefixes the error.
func (s *Service) ask(ctx context.Context, what string, run func(*tx) outcome) error {
	answers := make(chan outcome, 1)
	s.decide(run, func(out outcome) { answers <- out })
	got, err := wait(ctx, answers)
	if err == nil && !got.ok() {
		err = fmt.Errorf("%s: %s", got.code, got.hint)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}
