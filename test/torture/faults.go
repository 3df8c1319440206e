package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

// card is one fault of a deck: it is done, holds for a while, and is undone. do returns when that has happened, or soon after ctx has ended.
type card struct {
	name string
	do   func(ctx context.Context, r *run, rng *rand.Rand) string // what it did, for the report
}

// deck is played by one goroutine: shuffled, from top to bottom, and again. So each kind of fault comes as often as its deck holds it.
type deck struct {
	name        string
	cards       []card
	pause, vary time.Duration // between two cards
}

// decks are played side by side.
func decks() []deck {
	return []deck{
		{
			name: "process", pause: 400 * time.Millisecond, vary: 800 * time.Millisecond,
			cards: slices.Concat(
				repeat(3, card{"kill one", killSome(1)}),
				repeat(1, card{"kill two", killSome(2)}),
				repeat(2, card{"kill all", killAll}),
				repeat(1, card{"restart one", restartOne}),
				repeat(2, card{"stop one", stopOne}),
				repeat(1, card{"stop in bursts", stopInBursts}),
				repeat(2, card{"crash point", crashAnywhere}),
				repeat(1, card{"crash point of a flush", crashQuietly}),
				repeat(1, card{"crash point of a new leader", crashNewLeader}),
				repeat(1, card{"crash point of the control plane", crashControl}),
				repeat(3, card{"crash point of a move", crashMove}),
			),
		},
		{
			name: "network", pause: 1500 * time.Millisecond, vary: 1500 * time.Millisecond,
			cards: []card{
				{"cut one off", cutOneOff}, {"split in halves", splitInHalves}, {"cut one way", cutOneWay}, {"deaf node", deafNode},
				{"cut a pair", cutPair}, {"delay", bad(tcpproxy.Faults{Delay: 75 * time.Millisecond, Jitter: 50 * time.Millisecond})},
				{"loss", bad(tcpproxy.Faults{Stall: 0.02, Reset: 0.01})}, {"corrupted bytes", bad(tcpproxy.Faults{Corrupt: 0.01})},
				{"duplicated bytes", bad(tcpproxy.Faults{Duplicate: 0.01})}, {"links one by one", swizzle},
			},
		},
		{
			name: "clock", pause: 2 * time.Second, vary: 3 * time.Second,
			cards: []card{{"clock jumps", jump}, {"clock strobes", strobe}},
		},
		{
			name: "operator", pause: 1500 * time.Millisecond, vary: 2 * time.Second,
			cards: []card{
				{"move a leader", moveLeader}, {"move a leader", moveLeader}, {"move a replica", moveReplica},
				{"drain a node", drainNode}, {"a table comes and goes", tableComesAndGoes},
				{"split the table", splitTable}, {"split the table", splitTable},
			},
		},
	}
}

func repeat(n int, c card) []card { return slices.Repeat([]card{c}, n) }

func between(rng *rand.Rand, from, to time.Duration) time.Duration {
	return from + time.Duration(rng.Int64N(int64(to-from)+1))
}

func (r *run) pick(rng *rand.Rand) *node { return r.cluster.nodes[rng.IntN(len(r.cluster.nodes))] }

// some picks n different nodes.
func (r *run) some(rng *rand.Rand, n int) []*node {
	nodes := slices.Clone(r.cluster.nodes)
	rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes[:n]
}

func (r *run) kill(nodes ...*node) {
	for _, n := range nodes {
		r.killed(n.id, time.Now())
		n.Kill()
	}
}

// up starts nodes. That one cannot be started is the end of the run.
func (r *run) up(nodes ...*node) {
	for _, n := range nodes {
		if err := n.Start(); err != nil {
			r.complain(err.Error())
		}
	}
	r.mended()
}

func names(nodes ...*node) string {
	ids := make([]string, len(nodes))
	for i, n := range nodes {
		ids[i] = fmt.Sprint(n.id)
	}
	return "node " + strings.Join(ids, ", ")
}

func killSome(n int) func(context.Context, *run, *rand.Rand) string {
	return func(ctx context.Context, r *run, rng *rand.Rand) string {
		victims := r.some(rng, n)
		r.kill(victims...)
		_ = retry.Sleep(ctx, between(rng, 0, 1500*time.Millisecond))
		r.up(victims...)
		_ = retry.Sleep(ctx, time.Second)
		return names(victims...)
	}
}

func killAll(ctx context.Context, r *run, rng *rand.Rand) string {
	r.kill(r.cluster.nodes...)
	r.allDown()
	r.up(r.cluster.nodes...)
	_ = retry.Sleep(ctx, 3*time.Second)
	return ""
}

func restartOne(ctx context.Context, r *run, rng *rand.Rand) string {
	n := r.pick(rng)
	began := time.Now()
	if !n.Terminate(time.Minute) { // longer than node.stop_timeout, also beside other work
		r.complain(fmt.Sprintf("node %d had not stopped a minute after SIGTERM", n.id))
	}
	took := time.Since(began)
	r.up(n)
	_ = retry.Sleep(ctx, time.Second)
	return fmt.Sprintf("%s, stopped in %s", names(n), took.Round(time.Millisecond))
}

// stopOne stops a node for longer than a lease: a leader must not answer as one when it goes on.
func stopOne(ctx context.Context, r *run, rng *rand.Rand) string {
	n, d := r.pick(rng), between(rng, 300*time.Millisecond, 3*time.Second)
	n.Pause()
	r.paused()
	_ = retry.Sleep(ctx, d)
	n.Resume()
	r.mended()
	return fmt.Sprintf("%s for %s", names(n), d.Round(time.Millisecond))
}

// stopInBursts is a machine that has no time for its processes.
func stopInBursts(ctx context.Context, r *run, rng *rand.Rand) string {
	nodes := r.some(rng, 2)
	for range 10 {
		for _, n := range nodes {
			n.Pause()
		}
		_ = retry.Sleep(ctx, between(rng, 50*time.Millisecond, 250*time.Millisecond))
		for _, n := range nodes {
			n.Resume()
		}
		_ = retry.Sleep(ctx, between(rng, 20*time.Millisecond, 100*time.Millisecond))
	}
	r.mended()
	r.paused()
	return names(nodes...)
}

// crashTime is how long a crash point has to be reached.
const crashTime = 4 * time.Second

// crash switches a crash point on, provokes it, waits for a process to die there, and starts what died.
func (r *run) crash(ctx context.Context, rng *rand.Rand, point string, nodes []*node, provoke func()) string {
	hold := context.WithoutCancel(ctx)
	dead := make(chan *node, len(nodes))
	var armed []*node
	for _, n := range nodes {
		gone := n.Doom()
		if n.set(hold, point, fmt.Sprintf("%d*off->return", rng.IntN(20)*r.often(point))) != nil {
			n.Spare()
			continue
		}
		armed = append(armed, n)
		go func() { <-gone; dead <- n }()
	}
	r.aimed(point, len(armed) > 0)
	provoke()
	reached := "not reached"
	select {
	case n := <-dead:
		r.killed(n.id, time.Now())
		r.reached(point)
		reached = "reached by " + names(n)
	case <-time.After(crashTime):
	case <-ctx.Done():
	}
	for _, n := range armed {
		n.disarm(hold)
		n.Spare()
	}
	_ = retry.Sleep(ctx, between(rng, 0, time.Second))
	r.up(r.cluster.nodes...)
	_ = retry.Sleep(ctx, time.Second)
	return point + " " + reached
}

// often is 1 for points that are passed many times a second: then the process dies after some of them.
func (r *run) often(point string) int {
	if slices.Contains(busyPoints, point) {
		return 1
	}
	return 0
}

var (
	busyPoints    = []string{"crashBeforeLogSync", "crashAfterLogSync", "crashBeforeApply", "crashBeforeAnswer"}
	quietPoints   = []string{"crashBeforeFlush", "crashAfterFlush", "crashBeforeTruncation", "crashAfterTruncation"}
	controlPoints = []string{"crashBeforeFence", "crashAfterFence"}
	movePoints    = []string{
		"crashAfterConfChange", "crashBeforeSnapshotSend", "crashInSnapshotReceive", "crashAfterSnapshotReceived", "crashBeforeSnapshotSwap",
		"crashAfterSnapshotSwap", "crashBeforeLogReset", "crashInReplicaCreation", "crashInReplicaRemoval",
	}
	leaderPoints = []string{"crashAsNewLeader"}
	// loadPoints are in bulk loads, in the order in which one gets to them.
	loadPoints = []string{
		"crashWhileStaging", "crashAfterStaging", "crashBeforeDecision", "crashAfterDecision", "crashBeforeIngest", "crashAfterIngest", "crashAmidIngest",
		"crashAfterIngestEverywhere",
	}
)

func one(rng *rand.Rand, points []string) string { return points[rng.IntN(len(points))] }

func crashAnywhere(ctx context.Context, r *run, rng *rand.Rand) string {
	return r.crash(ctx, rng, one(rng, busyPoints), r.some(rng, 1), func() {})
}

// crashQuietly aims at what happens now and then: a move makes replicas flush, and cuts logs.
func crashQuietly(ctx context.Context, r *run, rng *rand.Rand) string {
	return r.crash(ctx, rng, one(rng, quietPoints), r.cluster.nodes, func() { moveReplica(ctx, r, rng) })
}

func crashNewLeader(ctx context.Context, r *run, rng *rand.Rand) string {
	nodes := r.some(rng, 3)
	return r.crash(ctx, rng, one(rng, leaderPoints), nodes[1:], func() { r.kill(nodes[0]) })
}

func crashControl(ctx context.Context, r *run, rng *rand.Rand) string {
	return r.crash(ctx, rng, one(rng, controlPoints), r.cluster.nodes[:len(r.cluster.Members)], func() {
		if n := r.leadingMeta(ctx); n != nil {
			r.kill(n)
		}
	})
}

func crashMove(ctx context.Context, r *run, rng *rand.Rand) string {
	said := ""
	did := r.crash(ctx, rng, one(rng, movePoints), r.cluster.nodes, func() { said = moveReplica(ctx, r, rng) })
	return did + "; " + said
}

// leadingMeta is the node whose control plane leads, nil when none is known. It does not wait long for a leader: the
// members may have died at a crash point, and only the caller starts them again.
func (r *run) leadingMeta(ctx context.Context) *node {
	ctx, cancel := context.WithTimeout(ctx, operatorTime)
	defer cancel()
	info, err := r.cluster.admin.Info(ctx)
	if err != nil {
		return nil
	}
	for _, n := range r.cluster.nodes {
		if n.Meta == info.Leader {
			return n
		}
	}
	return nil
}

// The faults of the network.

// disturb injects network faults for a while in some directions.
func (r *run) disturb(ctx context.Context, rng *rand.Rand, faults tcpproxy.Faults, where ...direction) string {
	d := between(rng, time.Second, 5*time.Second)
	r.cluster.network.set(faults, where...)
	_ = retry.Sleep(ctx, d)
	r.cluster.network.set(tcpproxy.Faults{}, where...)
	r.mended()
	if len(where) == 0 {
		return fmt.Sprintf("everywhere for %s", d.Round(time.Millisecond))
	}
	return fmt.Sprintf("%v for %s", where, d.Round(time.Millisecond))
}

func bad(faults tcpproxy.Faults) func(context.Context, *run, *rand.Rand) string {
	return func(ctx context.Context, r *run, rng *rand.Rand) string { return r.disturb(ctx, rng, faults) }
}

// apart are the directions between two groups of nodes, both ways.
func apart(a, b []*node) (out []direction) {
	for _, x := range a {
		for _, y := range b {
			out = append(out, direction{x.id, y.id}, direction{y.id, x.id})
		}
	}
	return out
}

func cutOneOff(ctx context.Context, r *run, rng *rand.Rand) string {
	nodes := r.some(rng, len(r.cluster.nodes))
	return r.disturb(ctx, rng, tcpproxy.Faults{Cut: true}, apart(nodes[:1], nodes[1:])...)
}

func splitInHalves(ctx context.Context, r *run, rng *rand.Rand) string {
	nodes := r.some(rng, len(r.cluster.nodes))
	return r.disturb(ctx, rng, tcpproxy.Faults{Cut: true}, apart(nodes[:2], nodes[2:])...)
}

func cutPair(ctx context.Context, r *run, rng *rand.Rand) string {
	nodes := r.some(rng, 2)
	return r.disturb(ctx, rng, tcpproxy.Faults{Cut: true}, apart(nodes[:1], nodes[1:])...)
}

func cutOneWay(ctx context.Context, r *run, rng *rand.Rand) string {
	nodes := r.some(rng, 2)
	return r.disturb(ctx, rng, tcpproxy.Faults{Cut: true}, direction{nodes[0].id, nodes[1].id})
}

// deafNode is heard by all and hears nobody.
func deafNode(ctx context.Context, r *run, rng *rand.Rand) string {
	nodes := r.some(rng, len(r.cluster.nodes))
	var to []direction
	for _, n := range nodes[1:] {
		to = append(to, direction{n.id, nodes[0].id})
	}
	return r.disturb(ctx, rng, tcpproxy.Faults{Cut: true}, to...)
}

// swizzle cuts links one by one and opens them in another order.
func swizzle(ctx context.Context, r *run, rng *rand.Rand) string {
	nodes := r.some(rng, 3)
	links := [][]direction{apart(nodes[:1], nodes[1:2]), apart(nodes[1:2], nodes[2:]), apart(nodes[:1], nodes[2:])}
	for _, cut := range []bool{true, false} {
		rng.Shuffle(len(links), func(i, j int) { links[i], links[j] = links[j], links[i] })
		for _, link := range links {
			r.cluster.network.set(tcpproxy.Faults{Cut: cut}, link...)
			r.mended()
			_ = retry.Sleep(ctx, between(rng, 200*time.Millisecond, 1200*time.Millisecond))
		}
	}
	return names(nodes...)
}

// The faults of clocks.

func (r *run) shift(ctx context.Context, n *node, by time.Duration) {
	terms := ""
	if by != 0 {
		terms = fmt.Sprintf("return(%d)", by.Milliseconds())
	}
	_ = n.set(ctx, clockShift, terms) // a node that is down keeps its clock
}

func jump(ctx context.Context, r *run, rng *rand.Rand) string {
	n, by := r.pick(rng), between(rng, -time.Hour, time.Hour)
	r.shift(ctx, n, by)
	_ = retry.Sleep(ctx, between(rng, time.Second, 6*time.Second))
	r.shift(context.WithoutCancel(ctx), n, 0)
	return fmt.Sprintf("%s by %s and back", names(n), by.Round(time.Second))
}

func strobe(ctx context.Context, r *run, rng *rand.Rand) string {
	n := r.pick(rng)
	for range 20 {
		r.shift(ctx, n, between(rng, -500*time.Millisecond, 500*time.Millisecond))
		_ = retry.Sleep(ctx, between(rng, 20*time.Millisecond, 200*time.Millisecond))
	}
	r.shift(context.WithoutCancel(ctx), n, 0)
	return names(n)
}

// What an operator does. That it is refused or gets no answer while things are broken is no problem; what it leaves must be right.

const operatorTime = 5 * time.Second

func moveLeader(ctx context.Context, r *run, rng *rand.Rand) string {
	p, err := r.partition(ctx, rng)
	if err != nil {
		return err.Error()
	}
	to := p.Replicas[rng.IntN(len(p.Replicas))].Node
	return r.operate(ctx, p, map[string]uint32{"lead": to})
}

// moveReplica has a replica made on a node that holds none of the partition, and another one removed.
func moveReplica(ctx context.Context, r *run, rng *rand.Rand) string {
	p, err := r.partition(ctx, rng)
	if err != nil {
		return err.Error()
	}
	for _, n := range r.some(rng, len(r.cluster.nodes)) {
		if !slices.ContainsFunc(p.Replicas, func(x admin.Replica) bool { return x.Node == n.id }) {
			from := p.Replicas[rng.IntN(len(p.Replicas))].Node
			return r.operate(ctx, p, map[string]uint32{"add": n.id, "remove": from})
		}
	}
	return "every node has a replica"
}

func (r *run) partition(ctx context.Context, rng *rand.Rand) (admin.Partition, error) {
	ctx, cancel := context.WithTimeout(ctx, operatorTime)
	defer cancel()
	all, err := r.cluster.admin.Partitions(ctx, r.load.table.Name())
	if err != nil {
		return admin.Partition{}, fmt.Errorf("not possible: %w", err)
	}
	if len(all) == 0 {
		return admin.Partition{}, errors.New("not possible: no partitions")
	}
	p := all[rng.IntN(len(all))]
	if len(p.Replicas) == 0 {
		return p, errors.New("not possible: a partition without replicas")
	}
	return p, nil
}

// operate asks for a change of the members of a partition.
func (r *run) operate(ctx context.Context, p admin.Partition, body map[string]uint32) string {
	ctx, cancel := context.WithTimeout(ctx, operatorTime)
	defer cancel()
	path := fmt.Sprintf("/api/v1/partitions/%d.%d/operator", p.TableID, p.Index)
	what := fmt.Sprintf("partition %d.%d %v", p.TableID, p.Index, body)
	payload, err := json.Marshal(body)
	if err != nil {
		return err.Error()
	}
	for _, meta := range r.cluster.Metas() {
		response, _, err := harness.Request(ctx, http.MethodPost, "http://"+meta+path, payload)
		if err == nil {
			return what + ": " + response.Status
		}
	}
	return what + ": no answer"
}

func drainNode(ctx context.Context, r *run, rng *rand.Rand) string {
	n := r.pick(rng)
	drain := func(ctx context.Context, on bool) error {
		ctx, cancel := context.WithTimeout(ctx, operatorTime)
		defer cancel()
		return admin.DrainRoute.At(n.id).Do(ctx, r.cluster.admin, admin.Drain{Draining: on})
	}
	err := drain(ctx, true)
	_ = retry.Sleep(ctx, between(rng, 2*time.Second, 6*time.Second))
	return outcome(names(n), errors.Join(err, r.insist(ctx, func(ctx context.Context) error { return drain(ctx, false) })))
}

// insist repeats what must not be left undone, until the end of the run.
func (r *run) insist(ctx context.Context, try func(ctx context.Context) error) error {
	err := testenv.Retry(context.WithoutCancel(ctx), time.Minute, try)
	if err != nil {
		r.complain(fmt.Sprintf("an operator's request was not taken for a minute: %v", err))
	}
	return err
}

func outcome(what string, err error) string {
	if err != nil {
		return fmt.Sprintf("%s: %v", what, err)
	}
	return what + ": done"
}

// tableComesAndGoes makes a table, writes to it, reads that, and drops it.
func tableComesAndGoes(ctx context.Context, r *run, rng *rand.Rand) string {
	name := fmt.Sprintf("side%d", rng.Uint64())
	spec := client.TableSpec{Partitions: 2 << rng.IntN(3), Replicas: tortureReplicas, IfNotExists: true}
	err := testenv.Retry(ctx, 20*time.Second, func(ctx context.Context) error {
		t, err := r.client.CreateTable(ctx, name, spec) // refused while too few nodes are up
		if err != nil {
			return err
		}
		return r.fillAndRead(ctx, t)
	})
	// It may have been made, whatever was said.
	dropped := r.insist(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, operatorTime)
		defer cancel()
		err := r.client.DropTable(ctx, name, client.DropOptions{KeepData: time.Second})
		if errors.Is(err, client.ErrTableNotFound) {
			return nil
		}
		return err
	})
	return outcome(name, errors.Join(err, dropped))
}

// fillAndRead writes rows and reads them. A row that was acknowledged and is not there is a problem; an error is none.
func (r *run) fillAndRead(ctx context.Context, t *client.Table) error {
	const rows = 50
	for i := range rows {
		if err := t.Set(ctx, fmt.Appendf(nil, "k%d", i), rowSort, fmt.Append(nil, i)); err != nil {
			return err
		}
	}
	for i := range rows {
		got, err := get(ctx, t, fmt.Sprintf("k%d", i))
		if err != nil {
			return err
		}
		if want := fmt.Sprint(i); got != want {
			r.complain(fmt.Sprintf("table %s: row k%d is %q, %q was acknowledged", t.Name(), i, got, want))
		}
	}
	return nil
}
