package links

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// Host is the control plane's lock and its queue of commands.
type Host interface {
	// View calls f under the lock, if this member leads and has its lease.
	View(f func(*Leader))
	// Locked calls f under the lock, without checking the lease. f gets nil if this member does not lead.
	Locked(f func(*Leader))
	// Store runs a transition on each of some links, and waits until the results are durable.
	Store(ctx context.Context, step Transition, links []string) error
	// ReplaceRemote stores next, unless an operator has changed the row old meanwhile.
	ReplaceRemote(ctx context.Context, old, next *admin.Remote) error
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

	// WitnessWake must have capacity 1. A signal sends the next reports to the witnesses at once.
	WitnessWake chan struct{}
	// LostRemotes says by name whether a remote cluster has failed the last request for its members.
	LostRemotes sync.Map
}
