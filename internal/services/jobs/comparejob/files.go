package comparejob

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
)

// Rows may come from a cache, so a job first has each voter read its files from the disk (comparejob.V4).

// verifyFiles describes the damage, if there is any. A damaged replica quarantines itself.
func (p *pass) verifyFiles(ctx context.Context) (found string, _ error) {
	if p.Waits != "" {
		return "", errors.New(p.Waits)
	}
	mark := rand.Text()
	read := make([]Response, len(p.Voters))
	errs := make([]error, len(p.Voters))
	var all sync.WaitGroup
	for i := range read {
		all.Go(func() {
			for errs[i] == nil && !read[i].Done {
				read[i], errs[i] = p.call(ctx, i, Request{Step: stepVerify, Mark: mark})
			}
		})
	}
	all.Wait()
	var damaged []int
	for i, r := range read {
		if r.Damaged {
			damaged = append(damaged, i)
		}
	}
	if len(damaged) == 0 {
		return "", errors.Join(errs...)
	}
	return fmt.Sprintf("files are damaged on %s, so repeat the command after the repair", p.nodes(damaged)), nil
}

// verification reads a replica's files for as long as requests ask for its result.
type verification struct {
	end   context.CancelFunc
	idle  *time.Timer
	ended chan struct{} // closed once err is set
	err   error
}

type verificationID struct {
	replica keys.ReplicaID
	mark    string
}

// verify starts or awaits a verification. Its result outlasts the replica, which damage stops.
func (n *Node) verify(ctx context.Context, id verificationID) (*Response, error) {
	found, _ := n.verifications.Load(id)
	v, running := found.(*verification)
	if !running {
		g := n.Find(id.replica)
		if g == nil {
			return nil, notRunning(id.replica)
		}
		v = n.startVerification(id, g)
	}
	v.idle.Reset(idleFor)
	select {
	case <-v.ended:
	case <-time.After(workPerCall):
		return &Response{}, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	v.end()
	if errors.Is(v.err, engine.ErrCorrupt) {
		return &Response{Done: true, Damaged: true}, nil
	}
	return &Response{Done: true}, v.err
}

func (n *Node) startVerification(id verificationID, g Replica) *verification {
	ctx, end := context.WithCancel(context.Background())
	v := &verification{end: end, idle: time.AfterFunc(idleFor, end), ended: make(chan struct{})}
	n.verifications.Store(id, v)
	context.AfterFunc(ctx, func() { n.verifications.CompareAndDelete(id, v) })
	go func() { // also ends when the replica closes
		defer close(v.ended)
		began := time.Now()
		v.err = g.Verify(func(int) (err error) {
			if worked := time.Since(began); worked >= time.Millisecond {
				err = n.Background.RestWork(ctx, worked)
				began = time.Now()
			}
			return errors.Join(err, ctx.Err())
		})
	}()
	return v
}
