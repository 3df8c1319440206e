// Package metagroup runs the control plane's own raft group: it implements meta.Store on an ordinary
// replica, and manages the group's members. See DESIGN.md.
//
// This package is not meant for applications, which use package core/client.
package metagroup

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
)

// Partition is the control plane's own group.
var Partition = keys.PartitionID{}

// Store is the member of the group on one node, for that node's meta.Service. The host may be without one for a while.
type Store struct {
	Host *replica.Host
}

var _ meta.Store = Store{}

func (s Store) group() (*replica.Group, error) {
	if g := s.Host.Group(Partition); g != nil {
		return g, nil
	}
	return nil, fmt.Errorf("the control plane's group is not open on this node: %w", replica.ErrClosed)
}

// Status implements meta.Store.
func (s Store) Status() meta.StoreStatus {
	g, err := s.group()
	if err != nil {
		return meta.StoreStatus{}
	}
	st := g.Status()
	out := meta.StoreStatus{Serving: st.Serving, Term: st.Term}
	for _, m := range st.Members {
		if m.Number == st.Leader {
			out.Leader = m.Node
		}
	}
	return out
}

// Propose implements meta.Store. The fence is checked by the evaluation, under the one latch that all of meta's rows share.
func (s Store) Propose(fence meta.Fence, muts []mutation.Mutation, done func(error)) {
	g, err := s.group()
	if err != nil {
		done(fmt.Errorf("%w: %w", meta.ErrNotWritten, err))
		return
	}
	g.Propose(&replica.Write{
		RouteKey: meta.RouteKey,
		Evaluate: func(r replica.Reader, _ replica.Now) ([]mutation.Mutation, error) {
			v, found, err := r.Get(fence.Key)
			if err != nil {
				return nil, fmt.Errorf("%w: %w", meta.ErrNotWritten, err)
			}
			if found != (fence.Value != nil) || !bytes.Equal(v.Data, fence.Value) {
				return nil, meta.ErrFenced
			}
			return muts, nil
		},
		Done: func(r replica.Result) { done(written(r.Err)) },
	})
}

// written says of an outcome whether it is certain that nothing was written.
func written(err error) error {
	if err == nil || errors.Is(err, replica.ErrUnknownOutcome) || errors.Is(err, meta.ErrNotWritten) {
		return err
	}
	return fmt.Errorf("%w: %w", meta.ErrNotWritten, err)
}

// Scan implements meta.Store.
func (s Store) Scan(prefix []byte, fn func(key, value []byte) error) error {
	g, err := s.group()
	if err != nil {
		return err
	}
	return g.TryRead(func(v replica.View) (err error) {
		it, err := v.Engine().NewIter(engine.IterOptions{Lower: prefix, Upper: keys.Next(prefix)})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, it.Error(), it.Close()) }()
		for ok := it.First(); ok; ok = it.Next() {
			val, err := it.Value()
			if err != nil {
				return err
			}
			if err := fn(it.Key(), val.Data); err != nil {
				return err
			}
		}
		return nil
	})
}

// Cluster returns the cluster identity that the local replica has applied, the zero one if none.
func (s Store) Cluster() (cluster meta.Cluster, err error) {
	err = s.readApplied(func(v replica.View) error {
		cluster, err = meta.ReadCluster(v.Get)
		return err
	})
	return cluster, err
}
