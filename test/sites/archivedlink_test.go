package sites

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
)

// farSite is the source of a link into a table that is archived.
type farSite struct {
	*site
	target *site
	flow   *flow
	stop   func() // applying
	lags   int    // how often it was held up
}

func newFarSite(target *site) *farSite {
	t := target.t
	f := &farSite{site: newSite(t, 3, 2), target: target}
	f.flow = newFlow(t, f.site, target)
	f.start(f.flow.pubs.Run)
	f.stop = f.start(f.flow.apps.Run)
	return f
}

// start runs a service until stop is called, or the test ends.
func (f *farSite) start(run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _ = run(ctx) })
	f.t.Cleanup(wg.Wait)
	return func() { cancel(); wg.Wait() }
}

// write is that of a client of the source; arrived waits until the link has brought it.
func (f *farSite) write(m mutation.Mutation) (arrived func() error) {
	done := make(chan replica.Result, 1)
	f.of(m.Key).Propose(&replica.Write{RouteKey: m.Key, Mutations: []mutation.Mutation{m}, Done: func(r replica.Result) { done <- r }})
	r := <-done
	source := stream.PartitionOf{Cluster: f.cluster, Table: f.table, Partition: keys.PartitionOf(keys.RouteHash(m.Key), f.partitions)}
	return func() error {
		for began := time.Now(); time.Since(began) < patience; time.Sleep(time.Millisecond) {
			if at, _, _ := f.target.of(m.Key).Position(source); r.Err != nil || at.Index >= r.Index {
				return r.Err
			}
		}
		return fmt.Errorf("%q does not arrive", m.Key)
	}
}

// lagging is a moment at which two writes of the source are on their way. One is in later moments only, though it was written before this one. The other
// is in none: the target has written that row since.
func (f *farSite) lagging(o *oracle) moment {
	o.busy.Lock()
	defer o.busy.Unlock()
	f.stop()
	f.lags++
	late, loses := rowKey(2*f.lags), rowKey(2*f.lags+1)
	lateArrived := f.write(mutation.Mutation{Op: mutation.OpPut, Key: late, Value: []byte("late")})
	loserArrived := f.write(mutation.Mutation{Op: mutation.OpPut, Key: loses, Value: []byte("loses")})
	f.target.put(loses, "wins")
	o.rows[string(loses)] = known{value: "wins"}
	m := o.moment()
	f.stop = f.start(f.flow.apps.Run)
	must(f.t, lateArrived())
	must(f.t, loserArrived())
	o.rows[string(late)] = known{value: "late"}
	return m
}
