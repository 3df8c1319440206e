package process

import (
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

func TestThreeStandbysHaveOneWriter(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const north, strict = twosites.Third, "fence: strict, fence_timeout: 5s"
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Manual: true, LinkKeys: strict, ToThird: "direction: standby, " + strict})
	p.await("north", "site status --peer east", 0)
	p.await("north", "link status", 0)
	probes := p.Probe(t.Context())
	defer probes.Stop()
	p.want("west", "link rm t0 --dry-run", 3, "TWO WRITERS", "there first")
	p.want("west", "link rm t0 --yes", 3, "--risk-two-writers")
	p.want("north", "site failover --peer east --dry-run", 3, "would be REFUSED", "answers")

	// Only west gets the last row. North takes over, for which it needs the token of its link with west.
	p.want("north", "link pause t0-east", 0)
	p.await("north", "link why t0-east", 10, "paused")
	p.await("east", "kv set t0 last s row", 0)
	p.await("west", "kv get t0 last s", 0, "row")
	p.node(east).Kill()
	p.want("north", "site failover --peer east --now --yes", 0, "needs no failover")
	p.want("west", "site failover --peer east --yes", 0, "nothing", "cluster north is the table")
	p.await("north", "kv get t0 last s", 0, "row")
	p.want("west", "link rm t0 --yes", 3, "does not answer")

	p.want("north", "link resume t0-east", 0)
	testenv.Must(t, p.node(east).Start())
	p.await("north", "site failback --peer east --yes", 0)
	acks := probes.Stop()
	testenv.Must(t, twosites.SecondWriter(acks, east))
	if list := acks[twosites.Table(0)]; len(list) == 0 || list[len(list)-1].Site != north {
		t.Errorf("north has not accepted the last of %d probes", len(list))
	}

	// East sent its clients to north, and must now send them on to west.
	p.await("north", "site switch --to west", 0)
	p.await("east", "kv set t0 moved s on", 0)
	p.want("west", "kv get t0 moved s", 0, "on")
	p.await("east", "link verify t0", 0, "equal")
	p.want("west", "link rm t0 --yes", 0)
	p.want("east", "link rm t0 --yes", 0)
}

// North misses the failover, and west removes the link to east, which then returns all the same.
func TestFailoverOutlivesItsLinkWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Manual: true, LinkKeys: "fence: strict, fence_timeout: 5s", ToThird: "direction: one-way"})
	north := p.Cluster(twosites.Third).Nodes[0]
	p.await("east", "kv incr t0 count s 1", 0)
	p.await("west", "kv get t0 count s", 0, "1")
	p.await("north", "link status", 0)
	north.Kill()
	p.want("west", "link pause t0", 0)
	p.await("west", "link why t0", 10, "paused")
	p.await("east", "kv set t0 abandoned s row", 0)
	p.node(east).Kill()
	p.want("west", "site failover --link t0 --now --yes", 0)
	p.want("west", "link rm t0 --yes", 0)
	p.want("west", "kv incr t0 count s 40", 0, "41")

	testenv.Must(t, north.Start())
	testenv.Must(t, p.node(east).Start())
	p.await("north", "link why t0-east", 10, "west has taken over")
	p.await("east", "link why t0", 10, "REJECTED")
	testenv.Must(t, p.Apply(t.Context()))
	p.await("east", "kv get t0 count s", 0, "41")
	p.await("west", "site failback --link t0 --yes", 0)
	p.await("west", "site switch --link t0 --to east", 0)
	p.want("east", "kv incr t0 count s 1", 0, "42")
	p.want("east", "kv get t0 abandoned s", 3)
	p.await("north", "link verify t0-east", 0, "equal")
}
