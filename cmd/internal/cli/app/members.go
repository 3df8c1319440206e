package app

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/roster"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

const (
	// After a command, a cluster gets as long to list its members as the command has taken, within these bounds. It may
	// be far away, or lost.
	minFollowWait, maxFollowWait = time.Second, 2 * time.Second
	// If following takes longer than followNoticed, as with a silent member, the commands of the next followRest skip it.
	followNoticed, followRest = 400 * time.Millisecond, time.Minute
)

// followEvery is how often a command that keeps running, such as a gateway, updates its contexts.
const followEvery = 10 * time.Second

// used has the contexts whose clusters a command has connected to.
type used struct {
	mu    sync.Mutex // guards what follows
	names []string
	keys  config.ClientKeys
}

// use records the contexts that have any of some addresses, and the other sites of the command's context.
func (a *App) use(addrs []string) {
	if a.used == nil {
		return
	}
	a.used.mu.Lock()
	defer a.used.mu.Unlock()
	a.used.keys = a.Client
	for name, c := range a.Contexts.Contexts {
		isSite := slices.ContainsFunc(a.Sites, func(s config.Site) bool { return s.Name == name })
		if (isSite || config.Overlap(c.Meta, addrs)) && !slices.Contains(a.used.names, name) {
			a.used.names = append(a.used.names, name)
		}
	}
}

func (a *App) connectLive(keys config.ClientKeys) (Cluster, error) {
	a.use(keys.Meta)
	return connect(keys)
}

// followMembers updates the used contexts until end is called with the command's error, and once more then, because
// the command may have changed the members.
func (a *App) followMembers(ctx context.Context) (end func(error)) {
	began := time.Now()
	running, stop := context.WithCancel(ctx)
	var loop sync.WaitGroup
	loop.Go(func() {
		for retry.Sleep(running, followEvery) == nil {
			a.used.update(running, roster.Timeout, true)
		}
	})
	return func(failure error) {
		stop()
		loop.Wait()
		down := errors.Is(failure, admin.ErrUnreachable) || errors.Is(failure, admin.ErrNoLeader) || errors.Is(failure, client.ErrUnavailable)
		if ctx.Err() == nil && !down {
			a.used.update(ctx, min(max(time.Since(began), minFollowWait), maxFollowWait), a.ChangesMembers)
		}
	}
}

// update asks for the members of each context. Unless always is set, it skips those that were slow a moment ago.
func (u *used) update(ctx context.Context, timeout time.Duration, always bool) {
	u.mu.Lock()
	names, keys := u.names, u.keys
	u.mu.Unlock()
	if len(names) == 0 {
		return
	}
	all, _ := config.ReadContexts(keys.ContextsPath()) // the next command reports a file that has become invalid
	var mu sync.Mutex                                  // guards changed
	changed := map[string]config.Followed{}
	var asking sync.WaitGroup
	for _, name := range names {
		old := all.Followed(name)
		if rest := time.Until(old.NotBefore); !always && rest > 0 && rest <= followRest {
			continue
		}
		asking.Go(func() {
			if next := follow(ctx, keys.With(all.Contexts[name]), timeout, old); !next.Equal(old.Roster) || next.NotBefore != old.NotBefore {
				mu.Lock()
				defer mu.Unlock()
				changed[name] = next
			}
		})
	}
	asking.Wait()
	if len(changed) > 0 {
		_ = config.StoreFollowed(keys.ContextsPath(), changed) // a read-only context keeps its addresses
	}
}

func follow(ctx context.Context, keys config.ClientKeys, timeout time.Duration, f config.Followed) config.Followed {
	began := time.Now()
	anonymous := Direct(keys).Control(timeout)
	anonymous.Credentials.Token = nil
	f.Roster, _ = anonymous.FollowMembers(ctx, f.Roster, 0)
	if time.Since(began) > followNoticed {
		f.NotBefore = time.Now().Add(followRest)
	}
	return f
}

// Unreached describes a node after a call to it has failed with err, as the rest of a sentence.
func Unreached(err error) string {
	if remedy := pki.Remedy(err); remedy != "" {
		return "is running, but its certificate is not trusted: " + remedy
	}
	return "does not answer: " + err.Error()
}

// OnlyCertificatesFail reports whether each call to some nodes has either succeeded or rejected a certificate.
func OnlyCertificatesFail(errs []error) bool {
	return !slices.ContainsFunc(errs, func(err error) bool { return err != nil && pki.Remedy(err) == "" })
}
