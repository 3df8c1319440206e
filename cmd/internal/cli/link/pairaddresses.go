package link

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// addressCheck bounds the test of an address that a cluster does not advertise.
const addressCheck = 3 * time.Second

// addressesFor returns the addresses at which another cluster is to reach this one: the advertised ones, unless an
// operator has chosen others, such as a load balancer's, and those work.
func (e *pairEnd) addressesFor(ctx context.Context, a *app.App, other *pairEnd, advertised []string) []string {
	stored := other.remote(e).Roster()
	chosen := slices.DeleteFunc(slices.Clone(stored.Addrs), func(addr string) bool {
		return slices.Contains(advertised, addr) || slices.Contains(stored.Members, addr)
	})
	if len(stored.Members) > 0 || config.Overlap(stored.Addrs, advertised) {
		return slices.Concat(advertised, e.answering(ctx, a, chosen))
	}
	// This machine may have no route to them, so the other cluster must fail too.
	if other.pair != nil && other.pair.Unheard != "" && len(e.answering(ctx, a, chosen)) == 0 {
		return advertised
	}
	return chosen
}

// answering returns the addresses at which this cluster answers.
func (e *pairEnd) answering(ctx context.Context, a *app.App, addrs []string) []string {
	ctx, cancel := context.WithTimeout(ctx, addressCheck)
	defer cancel()
	found := make([]string, len(addrs))
	var asking sync.WaitGroup
	for i, addr := range addrs {
		keys := e.keys
		keys.Meta = []string{addr}
		if c, err := a.Connect(keys); err == nil {
			defer c.Close()
			asking.Go(func() {
				if info, err := c.Info(ctx); err == nil && info.ID == e.info.ID && info.UUID == e.info.UUID {
					found[i] = addr
				}
			})
		}
	}
	asking.Wait()
	return slices.DeleteFunc(found, func(addr string) bool { return addr == "" })
}
