package gateway

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

const (
	// maxTokens may be in use at a time. Each has a connection to every node.
	maxTokens = 256
	// parallelLogins with new tokens run at a time, and others wait. Anyone can cause one.
	parallelLogins = 8
	// recheckTimeout is how long a login with a known token waits for the control plane.
	recheckTimeout = time.Second
)

// logins keeps one client of the cluster for each token, which all sessions with that token share.
// The cluster checks the token's roles in every request, so the gateway decides nothing (R5).
type logins struct {
	members *members
	opening *semaphore.Weighted

	mu      sync.Mutex // guards byToken and its values' sessions
	byToken map[string]*login
}

// login outlives its sessions until room is needed, because many applications connect for each request.
type login struct {
	cluster  *client.Client
	sessions int
}

func newLogins(options client.Options) *logins {
	return &logins{members: followMembers(options), opening: semaphore.NewWeighted(parallelLogins), byToken: map[string]*login{}}
}

// login returns the client of a token, to be used until logout. The error matches client.ErrDenied if
// the cluster refuses the token. Without anew, a token that it has once accepted is not presented again.
func (l *logins) login(ctx context.Context, token string, anew bool) (_ *client.Client, logout func(), err error) {
	options, err := withTokens(l.members.options(), token)
	if err != nil {
		return nil, nil, err
	}
	hash := access.Hash(token)
	in := l.join(hash)
	if in == nil {
		if in, err = l.open(ctx, hash, options); err != nil {
			return nil, nil, err
		}
	} else if anew && len(options.Sites) == 0 { // of several, one may be rebuilt and lack its tokens
		if err := recheck(ctx, in.cluster); err != nil {
			l.leave(in)
			return nil, nil, err
		}
	}
	return in.cluster, func() { l.leave(in) }, nil
}

// recheck fails if a token was revoked since its first login. Rows stay reachable while the control
// plane is not, so only a refusal counts.
func recheck(ctx context.Context, cluster *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, recheckTimeout)
	defer cancel()
	if _, err := cluster.ClusterInfo(ctx); errors.Is(err, client.ErrDenied) {
		return err
	}
	return nil
}

func (l *logins) join(hash string) *login {
	l.mu.Lock()
	defer l.mu.Unlock()
	in := l.byToken[hash]
	if in != nil {
		in.sessions++
	}
	return in
}

func (l *logins) leave(in *login) {
	l.mu.Lock()
	defer l.mu.Unlock()
	in.sessions--
}

func (l *logins) open(ctx context.Context, hash string, options client.Options) (*login, error) {
	if _, has := ctx.Deadline(); !has {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, options.Timeout)
		defer cancel()
	}
	if err := l.opening.Acquire(ctx, 1); err != nil {
		return nil, redisError("UNAVAILABLE too many logins are waiting for the cluster")
	}
	defer l.opening.Release(1)
	if in := l.join(hash); in != nil { // a pool of connections logs in all at once
		return in, nil
	}
	cluster, err := client.Open(ctx, options)
	if err != nil {
		return nil, err
	}
	in, spare := l.add(hash, cluster)
	if spare != nil {
		_ = spare.Close()
	}
	if in == nil {
		return nil, errorf("%d tokens are in use, which is the limit of one gateway", maxTokens)
	}
	return in, nil
}

// add joins the login of a token, which it creates if there is room. The caller closes spare.
func (l *logins) add(hash string, cluster *client.Client) (in *login, spare *client.Client) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if in = l.byToken[hash]; in != nil {
		in.sessions++
		return in, cluster
	}
	if len(l.byToken) >= maxTokens {
		if spare = l.evict(); spare == nil {
			return nil, cluster
		}
	}
	in = &login{cluster: cluster, sessions: 1}
	l.byToken[hash] = in
	return in, spare
}

// evict removes a login without sessions and returns its client, or nil. The caller holds mu.
func (l *logins) evict() *client.Client {
	for hash, in := range l.byToken {
		if in.sessions == 0 {
			delete(l.byToken, hash)
			return in.cluster
		}
	}
	return nil
}

func (l *logins) close() (err error) {
	l.members.close()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, in := range l.byToken {
		err = errors.Join(err, in.cluster.Close())
	}
	return err
}
