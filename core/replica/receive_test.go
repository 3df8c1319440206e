package replica

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

const linkedTable = `{"id":1,"partition_count":1,"linked":true}`

func newLinked(t *testing.T, size int) *cluster {
	c := newCluster(t, size)
	c.table = linkedTable
	c.create(size)
	return c
}

var source = stream.PartitionOf{Cluster: 2, Table: 7, Partition: 0}

func place1(index uint64) stream.Position {
	return stream.Position{Generation: 1, Epoch: 1, Index: index}
}

// theirs is a put, or with value "" a delete, of cluster 2.
func theirs(k []byte, ts hlc.Timestamp, value string) mutation.Mutation {
	m := mutation.Mutation{Op: mutation.OpPut, Key: k, Value: []byte(value), Timetag: hlc.NewTimetag(ts, 2, value == "")}
	if value == "" {
		m.Op, m.Value = mutation.OpDelete, nil
	}
	return m
}

func receive(g *Group, from, to uint64, muts ...mutation.Mutation) ReceivedResult {
	return receiveFrom(g, source, from, to, muts...)
}

func receiveFrom(g *Group, src stream.PartitionOf, from, to uint64, muts ...mutation.Mutation) ReceivedResult {
	r := &Received{Source: src, From: place1(from), To: place1(to)}
	if from == 0 {
		r.From = stream.Position{}
	}
	if len(muts) > 0 {
		r.Batches = []mutation.Batch{{Mutations: muts}}
	}
	return receiveAll(g, r)
}

func receiveAll(g *Group, r *Received) ReceivedResult {
	done := make(chan ReceivedResult, 1)
	r.Done = func(res ReceivedResult) { done <- res }
	g.Receive(r)
	return <-done
}

// stored is what is on disk under a key, as text.
func stored(t *testing.T, g *Group, k []byte) string {
	t.Helper()
	out := ""
	err := g.ReadApplied(func(v View) error {
		val, ok, err := v.Get(k)
		if !ok {
			out = "absent"
		} else if val.Timetag.Deleted() {
			out = fmt.Sprintf("tombstone of %d", val.Timetag.Cluster())
		} else {
			out = string(val.Data)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func check(t *testing.T, r ReceivedResult, want stream.Outcome, at uint64, lost int) {
	t.Helper()
	if r.Err != nil || r.Outcome != want || r.Stored != place1(at) || r.Lost != lost {
		t.Fatalf("%+v, want %s at %d with %d lost", r, want, at, lost)
	}
}

func TestReceiveAppliesWhatFollowsOnce(t *testing.T) {
	c := newLinked(t, 3)
	g := c.leader()
	ts := hlc.Of(time.Now())
	check(t, receive(g, 0, 5, theirs(key(1), ts, "a"), theirs(key(2), ts, "b")), stream.Apply, 5, 0)
	check(t, receive(g, 0, 5, theirs(key(1), ts, "a"), theirs(key(2), ts, "b")), stream.Drop, 5, 0)
	check(t, receive(g, 7, 9, theirs(key(1), ts+9, "z")), stream.Refuse, 5, 0)
	check(t, receive(g, 5, 7, theirs(key(1), ts+5, "c")), stream.Apply, 7, 0)
	check(t, receive(g, 7, 8), stream.Apply, 8, 0) // moves the position alone
	check(t, receive(g, 5, 7, theirs(key(1), ts+5, "c")), stream.Drop, 8, 0)
	if a, b := stored(t, g, key(1)), stored(t, g, key(2)); a != "c" || b != "b" {
		t.Fatalf("rows are %q and %q, want c and b", a, b)
	}
	if at, _, ok := g.Position(source); !ok || at != place1(8) {
		t.Fatalf("position %v %v, want 8", at, ok)
	}
	c.equalDigests()
	for _, n := range c.nodes {
		n.stop()
	}
	for _, n := range c.nodes {
		n.start()
	}
	g = c.leader()
	check(t, receive(g, 5, 7, theirs(key(1), ts+5, "c")), stream.Drop, 8, 0)
	if got := g.Positions(); len(got) != 1 || got[0].Source != source || got[0].Position != place1(8) {
		t.Fatalf("positions after a restart: %+v", got)
	}
}

func TestReceiveKeepsTheLargerTimetag(t *testing.T) {
	c := newLinked(t, 1)
	g := c.leader()
	before := hlc.Of(time.Now()) - 1e6
	if r := put(g, key(1), "ours"); r.Err != nil {
		t.Fatal(r.Err)
	}
	r := receive(g, 0, 1, theirs(key(1), before, "older"))
	check(t, r, stream.Apply, 1, 1)
	if len(r.Samples) != 1 || string(r.Samples[0].Key) != string(key(1)) || r.Samples[0].Lost.Cluster() != 2 || r.Samples[0].Stored.Cluster() != 1 {
		t.Fatalf("samples %+v", r.Samples)
	}
	if got := stored(t, g, key(1)); got != "ours" {
		t.Fatalf("row is %q, want ours", got)
	}
	// Ahead of our clock, but within the bound: what our clients write afterwards must win without being compared.
	ahead := hlc.Of(time.Now().Add(time.Second))
	check(t, receive(g, 1, 2, theirs(key(1), ahead, "newer")), stream.Apply, 2, 0)
	if got := stored(t, g, key(1)); got != "newer" {
		t.Fatalf("row is %q, want newer", got)
	}
	if r := put(g, key(1), "last"); r.Err != nil {
		t.Fatal(r.Err)
	}
	check(t, receive(g, 2, 3, theirs(key(1), ahead, "newer")), stream.Apply, 3, 1)
	if got := stored(t, g, key(1)); got != "last" {
		t.Fatalf("row is %q, want last", got)
	}
}

// What is younger than all that a partition has needs no comparison: that counts what came with a load, and from before a restart.
func TestReceiveComparesWithWhatWasNotProposedHere(t *testing.T) {
	c := newLinked(t, 1)
	g := c.leader()
	tag := startLoad(t, g, "l1")
	seal(t, g, "l1", makeFile(t, g, "l1", tag, 1))
	if _, err := ingest(g, "l1"); err != nil {
		t.Fatal(err)
	}
	check(t, receive(g, 0, 1, theirs(key(0), tag.Timestamp()-1, "older"), theirs(key(1), tag.Timestamp()-1, "b")), stream.Apply, 1, 1)
	c.nodes[0].stop()
	c.nodes[0].start()
	g = c.leader()
	check(t, receive(g, 1, 2, theirs(key(0), tag.Timestamp()-1, "older"), theirs(key(1), tag.Timestamp()-2, "older")), stream.Apply, 2, 2)
	check(t, receive(g, 2, 3, theirs(key(0), tag.Timestamp()+1, "younger")), stream.Apply, 3, 0)
	if a, b := stored(t, g, key(0)), stored(t, g, key(1)); a != "younger" || b != "b" {
		t.Fatalf("rows are %q and %q, want younger and b", a, b)
	}
}

// What is received is compared while no client can write the same row.
func TestReceivedRowsTakeTheLatchesOfClients(t *testing.T) {
	for _, hashKey := range []string{"", "h"} {
		row := []mutation.Mutation{{Key: keys.Encode([]byte(hashKey), []byte("sort"))}}
		if got, want := stripesOf(stream.PartitionOf{}, row), stripeOf([]byte(hashKey)); !slices.Contains(got, want) {
			t.Errorf("hash key %q: latches %v, a client takes %d", hashKey, got, want)
		}
	}
}

func TestReceiveStopsAtSkewedClocks(t *testing.T) {
	c := newLinked(t, 1)
	g := c.leader()
	r := receive(g, 0, 1, theirs(key(1), hlc.Of(time.Now().Add(time.Minute)), "future"))
	if !errors.Is(r.Err, ErrClockSkew) {
		t.Fatalf("%+v, want ErrClockSkew", r)
	}
	if _, _, ok := g.Position(source); ok || stored(t, g, key(1)) != "absent" {
		t.Fatal("something was done all the same")
	}
}

// An accepted clock lets rows and cuts pass up to its limit, and later writes win over those rows.
func TestAcceptedClock(t *testing.T) {
	g, ahead := newLinked(t, 1).leader(), hlc.Of(time.Now().Add(time.Hour))
	barrier := &Barrier{Cut: "a", Hold: time.Second, Time: ahead}
	if err := g.checkBarrier(barrier); !errors.Is(err, ErrClockSkew) {
		t.Fatalf("a cut in the future: %v", err)
	}
	g.host.AcceptClock(ahead + 1e6)
	check(t, receive(g, 0, 1, theirs(key(1), ahead, "future")), stream.Apply, 1, 0)
	if now, err := g.Clock(); err != nil || now <= ahead || g.checkBarrier(barrier) != nil {
		t.Errorf("the clock is at %s (%v), and a cut gets %v", now, err, g.checkBarrier(barrier))
	}
	if r := receive(g, 1, 2, theirs(key(2), ahead+60e6, "further")); !errors.Is(r.Err, ErrClockSkew) {
		t.Errorf("beyond the limit: %+v", r)
	}
}

// TestReceiveTakesTheLargestWrite that a node can be configured to take, and what a seed puts beside it.
func TestReceiveTakesTheLargestWrite(t *testing.T) {
	g, ts := newLinked(t, 1).leader(), hlc.Of(time.Now())
	r := receive(g, 0, 1, theirs(key(1), ts, strings.Repeat("v", 512<<10)), theirs(key(2), ts, strings.Repeat("v", 8<<20)))
	check(t, r, stream.Apply, 1, 0)
}

func TestReceiveRefusesWhatNobodySends(t *testing.T) {
	c := newLinked(t, 1)
	g := c.leader()
	ts := hlc.Of(time.Now())
	flagless := theirs(key(1), ts, "")
	flagless.Timetag = hlc.NewTimetag(ts, 2, false)
	sweep := theirs(key(1), ts, "x")
	sweep.Op = mutation.OpSweep
	for name, m := range map[string]mutation.Mutation{
		"own record": theirs(keys.Own("conf"), ts, "x"), "malformed": theirs([]byte{0}, ts, "x"), "delete without flag": flagless, "sweep": sweep,
	} {
		if r := receive(g, 0, 1, m); r.Err == nil {
			t.Errorf("%s: %+v, want an error", name, r)
		}
	}
	c2 := newCluster(t, 1)
	c2.create(1)
	if r := receive(c2.leader(), 0, 1, theirs(key(1), ts, "x")); !errors.Is(r.Err, ErrNotLinked) {
		t.Errorf("a table that is not linked: %+v", r)
	}
}

func TestDeletesLeaveTombstonesThatReadersDoNotSee(t *testing.T) {
	c := newLinked(t, 1)
	g := c.leader()
	old := hlc.Of(time.Now()) - 1e6
	del := func(k []byte) {
		t.Helper()
		done := make(chan Result, 1)
		h, s, _ := keys.Split(k)
		g.Propose(&Write{RouteKey: keys.RouteKey(h, s), Mutations: []mutation.Mutation{{Op: mutation.OpDelete, Key: k}}, Done: func(r Result) { done <- r }})
		if r := <-done; r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	del(key(1)) // of an absent key
	if got := stored(t, g, key(1)); got != "tombstone of 1" {
		t.Fatalf("an absent key that was deleted is %s", got)
	}
	check(t, receive(g, 0, 1, theirs(key(1), old, "revenant")), stream.Apply, 1, 1)
	check(t, receive(g, 1, 2, theirs(key(2), old, "")), stream.Apply, 2, 0)
	check(t, receive(g, 2, 3, theirs(key(2), old-1, "revenant")), stream.Apply, 3, 1)
	if a, b := stored(t, g, key(1)), stored(t, g, key(2)); a != "tombstone of 1" || b != "tombstone of 2" {
		t.Fatalf("deleted rows are %s and %s", a, b)
	}
	err := g.ReadApplied(func(v View) error {
		d, err := v.Engine().Digest(t.Context(), digestNow)
		if err == nil && d.Rows != 0 {
			t.Errorf("a digest counts %d rows", d.Rows)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	// Unlinked, deletes are physical again.
	setTable(t, g, `{"id":1,"partition_count":1}`)
	del(key(1))
	if got := stored(t, g, key(1)); got != "absent" {
		t.Fatalf("after unlinking a deleted row is %s", got)
	}
}

// Two appliers that do not know of each other, over leaders that change: every record takes effect once, in order.
func TestReceiveFromTwoAppliersAcrossLeaders(t *testing.T) {
	c := newLinked(t, 3)
	const records = 60
	base := hlc.Of(time.Now()) - 1e6
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for at := uint64(0); at < records; {
				g := c.leader()
				res := receive(g, at, at+1, theirs(key(int(at%7)), base+hlc.Timestamp(at), fmt.Sprint(at)))
				switch {
				case res.Err == nil && res.Outcome != stream.Refuse:
					at = res.Stored.Index
				case res.Err == nil:
					t.Errorf("refused from %d: stored %s", at, res.Stored)
					return
				}
			}
		})
	}
	wg.Go(func() {
		for range 3 {
			g := c.leader()
			for _, m := range g.Status().Members {
				if m.Number != g.id.Member {
					_ = g.TransferLeader(m.Number)
					break
				}
			}
		}
	})
	wg.Wait()
	g := c.leader()
	for i := range 7 {
		want := records - 1
		for want%7 != i {
			want--
		}
		if v, err := get(g, key(i)); err != nil || v != fmt.Sprint(want) {
			t.Errorf("row %d is %q (%v), want %d", i, v, err, want)
		}
	}
	c.equalDigests()
}

// What was proposed by a leader that is deposed before it was committed leaves no position behind.
func TestProposedPositionIsDroppedAtStepDown(t *testing.T) {
	c := newLinked(t, 3)
	g := c.leader()
	ts := hlc.Of(time.Now())
	check(t, receive(g, 0, 1, theirs(key(1), ts, "a")), stream.Apply, 1, 0)
	c.net.lose(func(from, _ keys.NodeID, m *raftpb.Message) bool { return from == c.nodeOf(g).id })
	results := make(chan ReceivedResult, 2)
	for i := range uint64(2) {
		g.Receive(&Received{Source: source, From: place1(1 + i), To: place1(2 + i), Done: func(r ReceivedResult) { results <- r },
			Batches: []mutation.Batch{{Mutations: []mutation.Mutation{theirs(key(1), ts+1, "lost")}}}})
	}
	for range 2 {
		if r := <-results; r.Err == nil {
			t.Fatalf("%+v without a quorum", r)
		}
	}
	c.net.lose(nil)
	testenv.Await(t, "a leader that has the position", func() bool {
		at, _, _ := c.leader().Position(source)
		return at == place1(1)
	})
	check(t, receive(c.leader(), 1, 2, theirs(key(1), ts+2, "b")), stream.Apply, 2, 0)
	c.equalDigests()
}

// TestExchangeConverges has two clusters write, delete and exchange, in any order that S2 allows, with redelivery: they end equal, and as a
// model says in which the largest timetag of a key stays.
func TestExchangeConverges(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			a, b := newLinked(t, 1), newLinked(t, 1)
			sides := [2]*side{{g: a.leader(), id: 1}, {g: b.leader(), id: 2}}
			sides[1].g.host.SetClusterID(2)
			for range 300 {
				s := sides[rng.IntN(2)]
				if rng.IntN(3) > 0 {
					s.write(t, rng)
				} else {
					s.receive(t, rng, sides[2-s.id])
				}
			}
			for _, s := range sides {
				for s.have < len(sides[2-s.id].batches) {
					s.receive(t, rng, sides[2-s.id])
				}
			}
			want := map[string]mutation.Mutation{}
			for _, s := range sides {
				for _, batch := range s.batches {
					for _, m := range batch {
						if old, ok := want[string(m.Key)]; !ok || m.Timetag > old.Timetag {
							want[string(m.Key)] = m
						}
					}
				}
			}
			for _, s := range sides {
				for k, m := range want {
					err := s.g.ReadApplied(func(v View) error {
						got, ok, err := v.Get([]byte(k))
						if err == nil && (!ok || got.Timetag != m.Timetag || got.ExpireTS != m.ExpireTS || string(got.Data) != string(m.Value)) {
							t.Errorf("cluster %d, key %x: %+v, want %+v", s.id, k, got, m)
						}
						return err
					})
					if err != nil {
						t.Fatal(err)
					}
				}
			}
		})
	}
}

// side is one cluster of an exchange, and its stream.
type side struct {
	g       *Group
	id      uint8
	batches [][]mutation.Mutation
	have    int // batches of the other side that were received
}

func (s *side) write(t *testing.T, rng *rand.Rand) {
	t.Helper()
	k := key(rng.IntN(6))
	m := mutation.Mutation{Op: mutation.OpPut, Key: k, Value: fmt.Appendf(nil, "%d of %d", rng.Int(), s.id)}
	switch rng.IntN(4) {
	case 0:
		m.Op, m.Value = mutation.OpDelete, nil
	case 1:
		m.ExpireTS = 1 // has expired, and counts as deleted
	}
	done := make(chan Result, 1)
	h, sk, _ := keys.Split(k)
	s.g.Propose(&Write{RouteKey: keys.RouteKey(h, sk), Mutations: []mutation.Mutation{m}, Done: func(r Result) { done <- r }})
	r := <-done
	if r.Err != nil {
		t.Fatal(r.Err)
	}
	entries, err := s.g.Entries(r.Index, 0)
	if err != nil || len(entries) != 1 {
		t.Fatalf("entry %d: %d entries, %v", r.Index, len(entries), err)
	}
	var e mutation.Entry
	if err := mutation.Decode(entries[0].Data, &e); err != nil {
		t.Fatal(err)
	}
	s.batches = append(s.batches, e.Batches[0].Mutations)
}

// receive brings one batch of the other side: the next one, one that was brought before, or one too early.
func (s *side) receive(t *testing.T, rng *rand.Rand, from *side) {
	t.Helper()
	i, want := s.have, stream.Apply
	switch rng.IntN(4) {
	case 0:
		i = rng.IntN(s.have + 1)
	case 1:
		i = s.have + 1
	}
	if i >= len(from.batches) {
		return
	}
	if i < s.have {
		want = stream.Drop
	} else if i > s.have {
		want = stream.Refuse
	}
	src := stream.PartitionOf{Cluster: from.id, Table: 1}
	if r := receiveFrom(s.g, src, uint64(i), uint64(i+1), from.batches[i]...); r.Err != nil || r.Outcome != want {
		t.Fatalf("batch %d with %d stored: %+v, want %s", i, s.have, r, want)
	}
	if want == stream.Apply {
		s.have++
	}
}

func setTable(t *testing.T, g *Group, table string) {
	t.Helper()
	done := make(chan error, 1)
	g.SetTable([]byte(table), func(err error) { done <- err })
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

var digestNow = engine.DigestOptions{AtSeconds: 1}

// A power cut takes rows and position back to the same place, and the log brings both again.
func TestPowerCutKeepsRowsAndPositionTogether(t *testing.T) {
	testenv.Slow(t)
	c, n, fs := newStrictNode(t)
	setTable(t, c.leader(), linkedTable)
	ts := hlc.Of(time.Now()) - 1e6
	for at := range uint64(12) {
		check(t, receive(c.leader(), at, at+1, theirs(key(100+int(at)), ts+hlc.Timestamp(at), fmt.Sprint(at))), stream.Apply, at+1, 0)
		if at == 5 {
			flush(t, c.leader())
		}
		if at%4 == 3 {
			n.powerCut(fs)
			g := c.leader()
			if !g.Linked() {
				t.Fatal("the table is not linked any more")
			}
			check(t, receive(g, at, at+1, theirs(key(100+int(at)), ts+hlc.Timestamp(at), "again")), stream.Drop, at+1, 0)
		}
	}
	g := c.leader()
	for at := range 12 {
		if got := stored(t, g, key(100+at)); got != fmt.Sprint(at) {
			t.Errorf("row %d is %q", at, got)
		}
	}
}

// A source that was given up: what it sent comes late, from wherever, and is not taken; only a seed leads on.
func TestReceiveEnd(t *testing.T) {
	c := newLinked(t, 3)
	ts := hlc.Of(time.Now())
	check(t, receive(c.leader(), 0, 5, theirs(key(1), ts, "a")), stream.Apply, 5, 0)
	end := place1(5).End()
	for range 2 {
		if r := receiveAll(c.leader(), &Received{Source: source, End: true}); r.Err != nil || r.Stored != end {
			t.Fatalf("%+v", r)
		}
	}
	late := receive(c.leader(), 5, 6, theirs(key(1), ts+9, "late"))
	if late.Err != nil || late.Outcome != stream.Drop || stored(t, c.leader(), key(1)) != "a" {
		t.Fatalf("%+v", late)
	}
	for _, n := range c.nodes {
		n.stop()
	}
	for _, n := range c.nodes {
		n.start()
	}
	if r := receive(c.leader(), 5, 6, theirs(key(1), ts+9, "late")); r.Outcome != stream.Drop {
		t.Fatalf("after a restart: %+v", r)
	}
	check(t, receiveAll(c.leader(), &Received{Source: source, To: place1(20), Set: true}), stream.Apply, 20, 0)
	check(t, receive(c.leader(), 20, 21, theirs(key(1), ts+10, "on")), stream.Apply, 21, 0)
}

// Writes of clients stop exactly at the entry that makes the table read-only, whatever is under way; and what it closes covers them all.
func TestReadOnlyIsAnEntry(t *testing.T) {
	c := newLinked(t, 3)
	g := c.leader()
	var acked atomic.Int64
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for {
				r := put(g, key(1), "x")
				if errors.Is(r.Err, ErrReadOnly) {
					return
				}
				if r.Err != nil {
					t.Error(r.Err)
					return
				}
				acked.Store(max(acked.Load(), int64(r.Index)))
			}
		})
	}
	time.Sleep(20 * time.Millisecond)
	setTable(t, g, `{"id":1,"partition_count":1,"linked":true,"read_only":"a test","streams":[{"name":"kafka/a","generation":1}]}`)
	wg.Wait()
	closed := hlc.Timestamp(0)
	for _, e := range read(t, g, g.Status().FirstIndex) {
		var entry mutation.Entry
		if len(e.Data) == 0 || mutation.Decode(e.Data, &entry) != nil {
			continue
		}
		for _, b := range entry.Batches {
			for _, m := range b.Mutations {
				if m.Op == mutation.OpPut && closed != 0 {
					t.Fatalf("entry %d writes behind the one that closed the table", e.Index)
				}
			}
		}
		closed = max(closed, entry.Closed)
	}
	if acked.Load() == 0 || closed == 0 {
		t.Errorf("acknowledged up to %d, closed %d: this shows nothing", acked.Load(), closed)
	}
	setTable(t, g, linkedTable)
	if r := put(g, key(1), "y"); r.Err != nil {
		t.Fatal(r.Err)
	}
}
