package process

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

// These are parts of the tests in site_test.go, which share their clusters.

// leaveInKafka has Kafka confirm writes that west does not apply, and stops Kafka.
func (p *pair) leaveInKafka() {
	for _, key := range []string{"updated", "deleted", "removed-later"} {
		p.await("east", "kv set t0 "+key+" s old", exitOK)
		p.await("west", "kv get t0 "+key+" s", exitOK, "old")
	}
	p.node(west).Kill()
	for _, line := range []string{
		"set t0 added s first", "set t0 added s last", "set t0 updated s new", "del t0 deleted s", "set t0 k s superseded", "set t0 removed-later s new",
	} {
		p.await("east", "kv "+line, exitOK)
	}
	written := time.Now()
	testenv.Eventually(p.t, "Kafka has confirmed the writes", func(ctx context.Context) error {
		k, err := p.Control(east).Link(ctx, twosites.Table(0))
		if err == nil && !k.Out.Reached.After(written) {
			err = fmt.Errorf("only up to %s", k.Out.Reached)
		}
		return err
	})
	p.kafka.stop()
	testenv.Must(p.t, p.node(west).Start())
}

// recoversFromKafka restores the writes of leaveInKafka after a failover, without east.
func (p *pair) recoversFromKafka() {
	p.want("west", "events", exitOK, "Kafka has an unknown number of row writes of link t0", "link undelete")
	p.want("west", "kv del t0 removed-later s", exitOK)
	p.want("west", "link rm t0 --yes --risk-two-writers", exitOK) // the job outlasts its link
	p.node(west).Kill()                                           // the job is durable
	testenv.Must(p.t, p.node(west).Start())
	p.kafka.start()
	p.await("west", "job list -o json", exitOK, "row writes from Kafka: pegasus link undelete t0")
	p.want("west", "kv get t0 updated s", exitOK, "old")
	p.want("west", "link undelete t0 --yes", exitOK, "Restored 3 rows", "2 whose key")
	p.want("west", "link undelete t0 --yes", exitOK, "Restored 0 rows")
	for key, value := range map[string]string{"added": "last", "updated": "new", "k": "decided"} {
		p.want("west", "kv get t0 "+key+" s", exitOK, value)
	}
	p.want("west", "kv get t0 deleted s", exitPrecondition)
	p.want("west", "kv get t0 removed-later s", exitPrecondition)
}

// keepWriting writes to one of two partitions until check is called, which looks for every
// acknowledged row.
func (p *pair) keepWriting(table *client.Table, partition int32) (check func()) {
	hashKey := []byte("healthy")
	for keys.PartitionOf(keys.RouteHash(keys.Encode(hashKey, nil)), 2) != partition {
		hashKey[0]++
	}
	ctx, stop := context.WithCancel(p.t.Context())
	result := make(chan [][]byte, 1)
	go func() {
		var acknowledged [][]byte
		for n, pace := 0, time.Tick(10*time.Millisecond); ctx.Err() == nil; n++ {
			if sortKey := fmt.Append(nil, n); table.Set(ctx, hashKey, sortKey, nil) == nil {
				acknowledged = append(acknowledged, sortKey)
			}
			<-pace
		}
		result <- acknowledged
	}()
	return func() {
		stop()
		acknowledged, lost := <-result, 0
		for _, sortKey := range acknowledged {
			found, err := table.Exists(p.t.Context(), hashKey, sortKey)
			if testenv.Must(p.t, err); !found {
				lost++
			}
		}
		if lost > 0 || len(acknowledged) == 0 {
			p.t.Errorf("the healthy partition has lost %d of %d writes", lost, len(acknowledged))
		}
	}
}

// watchReaders starts readers that reach only east. check expects each to refuse, since east has lost
// its write lease.
func (p *pair) watchReaders() (check func()) {
	t, key, metas := p.t, []byte("flag"), p.Clusters[east].Metas()
	plain, follows := p.open(client.Options{Metas: metas}), p.open(client.Options{Sites: p.both()[:1]})
	gateway, addr, web, rows := new(harness.Process), testenv.FreeAddr(t), testenv.FreeAddr(t), testenv.FreeAddr(t)
	testenv.Must(t, gateway.Exec("the gateway", filepath.Join(p.Dir, "gateway.log"),
		p.Command(context.Background(), "redis", "--context", "east", "--table", "t0", "--listen", addr, "--http-listen", web,
			"--hashes", "--rows-listen", rows)))
	t.Cleanup(gateway.Kill)
	cache := redis.NewClient(&redis.Options{Addr: addr})
	t.Cleanup(func() { _ = cache.Close() })
	router := rpc.NewClient(p.startRouter(), rpc.ClientOptions{})
	t.Cleanup(func() { router.Close() })
	readers := map[string]func(context.Context) error{
		"GET":     func(ctx context.Context) error { return cache.Get(ctx, string(key)).Err() },
		"/readyz": func(ctx context.Context) error { _, err := harness.Get(ctx, "http://"+web+"/readyz"); return err },
		"HGETALL": func(ctx context.Context) error { return cache.HGetAll(ctx, "none").Err() },
		"HTTP": func(ctx context.Context) error {
			_, err := harness.Get(ctx, "http://"+rows+"/v1/row?hash_key=flag")
			return err
		},
		"a client of sites": func(ctx context.Context) error { _, err := follows.Get(ctx, key, nil); return err },
		"an update, as of a lock": func(ctx context.Context) error {
			return plain.Update(ctx, key, nil, func(*client.Current) (bool, error) { return false, nil })
		},
		"the router": func(ctx context.Context) error {
			var route wire.QueryCfgResponse
			err := router.Call(ctx, &wire.Request{Name: wire.RPCQueryCfg}, &wire.QueryCfgRequest{AppName: "t0"}, &route)
			if err == nil && (route.Err != wire.ErrOK || route.Partitions[0].Primary.String() != p.node(east).Data) {
				err = fmt.Errorf("the route is %+v", route)
			}
			return err
		},
	}
	testenv.Eventually(t, "a write", func(ctx context.Context) error { return plain.Set(ctx, key, nil, key) })
	for name, read := range readers {
		testenv.Eventually(t, name, read)
	}
	return func() {
		for name, read := range readers {
			testenv.Await(t, name+" refuses", func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				return read(ctx) != nil
			})
		}
		_, err := plain.Get(t.Context(), key, nil) // as in earlier releases
		testenv.Must(t, err)
	}
}
