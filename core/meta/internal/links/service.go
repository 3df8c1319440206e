package links

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// Host is the control plane's lock and its queue of commands.
type Host interface {
	// View calls f under the lock, if this member leads and has its lease. Otherwise View returns a Refusal.
	View(f func(*Leader)) error
	// Locked calls f under the lock, without checking the lease. f gets nil if this member does not lead.
	Locked(f func(*Leader))
	// Queue is the Caller for commands of the cluster itself.
	Queue(run func(*Tx) error) <-chan error
	// Commit runs a command that cannot be refused, and waits until its rows are durable. what prefixes the error.
	Commit(ctx context.Context, what string, run func(*Tx)) error
}

// A Transition changes the link with a name, and perhaps other links of its table.
type Transition func(t *linkrole.Table, link string) error

// Service sends the requests to remote clusters and witnesses, and answers the features' questions about
// links. It outlives leaderships, and holds the lock during no request. meta.Options describes its functions.
type Service struct {
	Host        Host
	Log         *slog.Logger
	Now         func() time.Time
	ClusterID   uint8
	ClusterName string

	AskPeer      func(ctx context.Context, metas []string) (*admin.PeerWord, error)
	AskWitness   func(ctx context.Context, config json.RawMessage, q *admin.WitnessQuery) (admin.WitnessAnswer, error)
	PeerControl  func(metas []string, timeout time.Duration) (*admin.HTTP, error)
	PeerResolved func(ctx context.Context, metas []string, k *admin.Link) (int64, error)
	// CheckSchedule tests the storage folder of a schedule. It may be nil.
	CheckSchedule func(context.Context, *job.Schedule) error

	// WitnessWake must have capacity 1. A signal sends the next reports to the witnesses at once.
	WitnessWake chan struct{}
	// PollWake must have capacity 1. A signal starts the next poll of the remote clusters early.
	PollWake chan struct{}
	// LostRemotes says by name whether a remote cluster has failed the last request for its members.
	LostRemotes sync.Map
}

// storeTransition runs a transition on each of the named links, in as many writes as that takes, and waits until they are
// durable.
func (s *Service) storeTransition(ctx context.Context, step Transition, names []string) error {
	for some := range slices.Chunk(names, PerWrite) {
		select {
		case err := <-s.Host.Queue(func(tx *Tx) error { return tx.Transition(step, some...) }):
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return timedOut(ctx)
		}
	}
	return nil
}
