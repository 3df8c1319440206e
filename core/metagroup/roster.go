package metagroup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
)

// Reconfigurer is what online membership changes need of the local replica; a Store is one.
type Reconfigurer interface {
	// Roster returns the roster that the replica has applied, the zero one if there is none.
	Roster() (metaapi.Roster, error)
	// SetRoster replicates next. It fails unless next is the successor of the stored revision.
	SetRoster(ctx context.Context, next metaapi.Roster) error
	// TransferLeader hands the leadership to another voter.
	TransferLeader(member uint64) error
}

// The roster has a hash key of its own, so releases that do not know it never read it.
var (
	rosterHashKey = []byte("roster")
	rosterKey     = keys.Encode(rosterHashKey, nil)
)

func readRoster(r replica.Reader) (roster metaapi.Roster, err error) {
	v, found, err := r.Get(rosterKey)
	if err == nil && found {
		err = json.Unmarshal(v.Data, &roster)
	}
	if err != nil {
		return metaapi.Roster{}, fmt.Errorf("read the control plane's roster: %w", err)
	}
	return roster, nil
}

// readApplied reads the local replica, whether or not it leads.
func (s Store) readApplied(fn func(replica.View) error) error {
	g, err := s.group()
	if err != nil {
		return err
	}
	return g.ReadApplied(fn)
}

// Roster implements Reconfigurer.
func (s Store) Roster() (roster metaapi.Roster, err error) {
	err = s.readApplied(func(v replica.View) error {
		roster, err = readRoster(v)
		return err
	})
	return roster, err
}

// SetRoster implements Reconfigurer.
func (s Store) SetRoster(ctx context.Context, next metaapi.Roster) error {
	g, err := s.group()
	if err != nil {
		return err
	}
	value, err := json.Marshal(next)
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	g.Propose(&replica.Write{
		RouteKey: rosterHashKey,
		Evaluate: func(r replica.Reader, _ replica.Now) ([]mutation.Mutation, error) {
			stored, err := readRoster(r)
			if err != nil {
				return nil, err
			}
			if stored.Revision+1 != next.Revision {
				return nil, errors.New("another membership change happened at the same time: check pegasus cluster member ls, and retry")
			}
			return []mutation.Mutation{{Op: mutation.OpPut, Key: rosterKey, Value: value}}, nil
		},
		Done: func(r replica.Result) { done <- r.Err },
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TransferLeader implements Reconfigurer.
func (s Store) TransferLeader(member uint64) error {
	g, err := s.group()
	if err != nil {
		return err
	}
	return g.TransferLeader(member)
}
