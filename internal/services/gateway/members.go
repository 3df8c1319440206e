package gateway

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/roster"
)

// members keeps the addresses of secured clusters current. An open client does that by itself, but the first
// login with a token may come after all machines were replaced.
type members struct {
	initial client.Options
	rosters []atomic.Pointer[roster.Roster] // by site
	stop    context.CancelFunc
	running sync.WaitGroup
}

func followMembers(options client.Options) *members {
	sites := sitesOf(&options)
	ctx, stop := context.WithCancel(context.Background())
	m := &members{initial: options, rosters: make([]atomic.Pointer[roster.Roster], len(sites)), stop: stop}
	for i, site := range sites {
		current := &m.rosters[i]
		current.Store(&roster.Roster{Addrs: site.Metas})
		anonymous := &admin.HTTP{Timeout: roster.Timeout, Credentials: rpc.Credentials{TLS: site.TLS}, Reuse: new(admin.Connections)}
		m.running.Go(func() {
			defer anonymous.Reuse.CloseIdle()
			for retry.Sleep(ctx, roster.Interval) == nil {
				next, _ := anonymous.FollowMembers(ctx, *current.Load(), 0)
				current.Store(&next)
			}
		})
	}
	return m
}

// options returns those of a new client.
func (m *members) options() client.Options {
	o := m.initial
	if len(o.Sites) == 0 {
		o.Metas = m.rosters[0].Load().Addrs
		return o
	}
	o.Sites = sitesOf(&o)
	for i := range o.Sites {
		o.Sites[i].Metas = m.rosters[i].Load().Addrs
	}
	return o
}

func (m *members) close() {
	m.stop()
	m.running.Wait()
}
