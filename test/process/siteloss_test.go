package process

import (
	"context"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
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
	p.node(west).Kill() // the job is durable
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
