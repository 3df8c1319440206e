package sites

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const streamName = "kafka/main/users"

// patience ends a test that hangs. How fast things are is nothing that is tested here.
const patience = 2 * time.Minute

// site is a cluster of one node with one linked table.
type site struct {
	t          *testing.T
	cluster    uint8
	table      int32
	partitions int32
	published  atomic.Int32 // partitions, for other goroutines; a split raises it first
	host       *replica.Host
	web        *httptest.Server
	client     *export.Client
	stop       func()
}

type nobody struct{}

func (nobody) Send(keys.NodeID, []transport.Envelope) {}
func (nobody) SendSnapshot(context.Context, keys.NodeID, transport.SnapshotHeader, string) error {
	return errors.New("there is no other node")
}
func (nobody) Call(context.Context, string, string, any, any) error {
	return errors.New("there is no control plane")
}

type noFiles struct{}

func (noFiles) Read(string) ([]byte, error)  { return nil, fs.ErrNotExist }
func (noFiles) Replace(string, []byte) error { return nil }

const token = "let me in"

func newSite(t *testing.T, cluster uint8, partitions int32) *site {
	t.Helper()
	if os.Getenv("PEGASUS_VERIFY_ROWS") != "" { // more than memory should hold
		return newSiteOn(t, cluster, partitions, engine.OSFS, t.TempDir())
	}
	return newSiteOn(t, cluster, partitions, vfs.NewMem(), ".")
}

// newSiteOn is newSite on a disk.
func newSiteOn(t *testing.T, cluster uint8, partitions int32, disk engine.FS, dir string) *site {
	t.Helper()
	s := &site{t: t, cluster: cluster, table: int32(cluster) * 10, partitions: partitions}
	s.published.Store(partitions)
	s.start(disk, dir, time.Now)
	return s
}

// start runs the site on a disk, which is empty or has its table.
func (s *site) start(disk engine.FS, dir string, wall func() time.Time) {
	t := s.t
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	shared := engine.NewShared(engine.SharedOptions{CacheBytes: 64 << 20, MemTableBudgetBytes: 128 << 20})
	logs, err := logstore.Open(filepath.Join(dir, "log"), logstore.Options{FS: disk, Logger: log})
	must(t, err)
	s.host, err = replica.OpenHost(replica.HostOptions{
		Dir: filepath.Join(dir, "replicas"), Node: 1, Shared: shared, Log: logs, FS: disk, Logger: log, Transport: nobody{}, TickInterval: 20 * time.Millisecond,
		Timelines: func() bool { return true }, Wall: wall,
	})
	must(t, err)
	s.host.SetClusterID(s.cluster)
	base, cancel := context.WithCancel(context.Background())
	logCtx, logCancel := context.WithCancel(context.Background())
	var running, logging sync.WaitGroup
	logging.Go(func() { _ = logs.Run(logCtx) })
	running.Go(func() { _ = s.host.Run(base) })
	running.Go(func() { _ = shared.Run(base) })
	s.stop = sync.OnceFunc(func() {
		if s.web != nil {
			s.client.Close()
			s.web.Close()
		}
		cancel()
		running.Wait()
		logCancel()
		logging.Wait()
		if err := errors.Join(s.host.Close(), logs.Close(), shared.Close()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(s.stop)
	if s.group(0) == nil {
		s.makeTable()
	}
	for i := range s.partitions {
		testenv.Await(t, "the expected rows", func() bool { return s.group(i).Status().Serving })
	}
	s.serve(logs.Sequence)
}

func (s *site) descriptor() metaapi.Table {
	return metaapi.Table{
		ID: s.table, Name: "users", Status: metaapi.TableAvailable, PartitionCount: s.partitions, ReplicaCount: 1, Linked: true,
		Streams: []metaapi.Stream{{Name: streamName, Generation: 1}},
	}
}

// setTable tells the partitions of their table, as nodes do.
func (s *site) setTable(d metaapi.Table) error {
	raw, err := json.Marshal(d)
	for i := range s.partitions {
		done := make(chan error, 1)
		s.group(i).SetTable(raw, func(err error) { done <- err })
		err = errors.Join(err, <-done)
	}
	return err
}

func (s *site) makeTable() {
	raw, err := json.Marshal(s.descriptor())
	must(s.t, err)
	for i := range s.partitions {
		must(s.t, s.host.Create(replica.Spec{
			ID: keys.ReplicaID{Partition: keys.PartitionID{Table: s.table, Index: i}, Member: 1}, Initial: []replica.Member{{Number: 1, Node: 1}},
			Table: raw, Campaign: true,
		}))
	}
}

func (s *site) serve(sequence func() uint64) {
	book, err := node.OpenAddressBook(noFiles{}, nil)
	must(s.t, err)
	identity, err := node.OpenIdentity(noFiles{}, "c", 1, func() string { return "x" })
	must(s.t, err)
	registry := prometheus.NewRegistry()
	n, err := node.New(node.Options{
		Cluster: fmt.Sprintf("c%d", s.cluster), Node: 1, ClientAddr: "127.0.0.1:1", PeerAddr: "127.0.0.1:2", Host: node.ReplicaHost{Host: s.host},
		Caller: nobody{}, Metas: []string{"127.0.0.1:3"}, Identity: identity, Book: book, LogSequence: func() uint64 { return max(1, sequence()) },
		Rand:   rand.Uint64,
		Export: node.ExportOptions{Token: func() (string, error) { return token, nil }, BytesPerSecond: 4 << 30, Parallel: 64},
	})
	must(s.t, err)
	s.web = httptest.NewServer(n.HTTP(registry))
	s.client = export.NewClient(export.Options{
		Leaders: s, Token: func() (string, error) { return token, nil }, Patience: patience,
	})
}

// Leader implements export.Leaders.
func (s *site) Leader(context.Context, export.Partition, string) (string, error) {
	return strings.TrimPrefix(s.web.URL, "http://"), nil
}

var must = testenv.Must

func (s *site) group(i int32) *replica.Group {
	return s.host.Group(keys.PartitionID{Table: s.table, Index: i})
}

func (s *site) of(key []byte) *replica.Group {
	return s.group(keys.PartitionOf(keys.RouteHash(key), s.partitions))
}

func rowKey(i int) []byte { return keys.Encode([]byte(fmt.Sprintf("user%07d", i)), []byte("s")) }

// load writes rows as clients do, a thousand to a request for each partition.
func (s *site) load(from, to int, value func(i int) string) {
	s.t.Helper()
	batches := map[int32][]mutation.Mutation{}
	var wg sync.WaitGroup
	room := make(chan struct{}, 16)
	flush := func(p int32) {
		muts := batches[p]
		batches[p] = nil
		room <- struct{}{}
		wg.Add(1)
		s.group(p).Propose(&replica.Write{Mutations: muts, Done: func(r replica.Result) {
			if r.Err != nil {
				s.t.Error(r.Err)
			}
			<-room
			wg.Done()
		}})
	}
	for i := from; i < to; i++ {
		key := rowKey(i)
		p := keys.PartitionOf(keys.RouteHash(key), s.partitions)
		m := mutation.Mutation{Op: mutation.OpPut, Key: key, Value: []byte(value(i))}
		if value(i) == "" {
			m.Op, m.Value = mutation.OpDelete, nil
		}
		if batches[p] = append(batches[p], m); len(batches[p]) >= 1000 {
			flush(p)
		}
	}
	for p := range batches {
		if len(batches[p]) > 0 {
			flush(p)
		}
	}
	wg.Wait()
}

// put writes one row as a client does; "" deletes it.
func (s *site) put(key []byte, value string) {
	s.t.Helper()
	m := mutation.Mutation{Op: mutation.OpPut, Key: key, Value: []byte(value)}
	if value == "" {
		m.Op, m.Value = mutation.OpDelete, nil
	}
	done := make(chan error, 1)
	s.of(key).Propose(&replica.Write{RouteKey: key, Mutations: []mutation.Mutation{m}, Done: func(r replica.Result) { done <- r.Err }})
	must(s.t, <-done)
}

// read asks the quorum where there is no lease, as on a machine that is busy with other things.
func read(g *replica.Group, fn func(replica.View) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for {
		if err := g.Read(ctx, fn); !errors.Is(err, replica.ErrNoLease) || ctx.Err() != nil {
			return err
		}
	}
}

// stored is what lies under a key.
func (s *site) stored(key []byte) (v mutation.Value, found bool) {
	s.t.Helper()
	must(s.t, read(s.of(key), func(view replica.View) (err error) {
		v, found, err = view.Get(key)
		return err
	}))
	return v, found
}

// live is what a client reads, "" for nothing.
func (s *site) live(key []byte) string {
	v, found := s.stored(key)
	if !found || !v.Live(keys.ExpiryNow(time.Now())) {
		return ""
	}
	return string(v.Data)
}

// force stores a row behind everybody's back, as damage or a bug would: whatever timetag it has.
func (s *site) force(key []byte, v *mutation.Value) {
	s.t.Helper()
	old, found := s.stored(key)
	r := replica.Repair{Key: key, Put: v}
	if found {
		r.IfTag = &old.Timetag
	}
	done := make(chan replica.RepairResult, 1)
	s.of(key).Repair([]replica.Repair{r}, func(r replica.RepairResult) { done <- r })
	if got := <-done; got.Err != nil || got.Done != 1 {
		s.t.Fatalf("%+v", got)
	}
}

// digest is of all live rows.
func (s *site) digest() engine.Digest {
	s.t.Helper()
	var sum engine.Digest
	for i := range s.partitions {
		must(s.t, read(s.group(i), func(v replica.View) error {
			d, err := v.Engine().Digest(context.Background(), engine.DigestOptions{AtSeconds: keys.ExpiryNow(time.Now())})
			sum = sum.Merge(d)
			return err
		}))
	}
	return sum
}

// closed waits until every partition has closed a moment behind now.
func (s *site) closed() {
	s.t.Helper()
	now := hlc.Of(time.Now())
	for i := range s.partitions {
		for deadline := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
			var c replica.Contents
			must(s.t, s.group(i).ReadApplied(func(v replica.View) (err error) {
				snap := v.Engine().NewSnapshot()
				defer snap.Close()
				c, err = replica.ContentsOf(snap)
				return err
			}))
			if c.Closed > now {
				break
			}
			if time.Now().After(deadline) {
				s.t.Fatalf("partition %d closed %s, want %s", i, c.Closed, now)
			}
		}
	}
}

// seedOf is a seed of one partition of a into b.
func seedOf(a, b *site, p int32) seed.Options {
	return seed.Options{
		Source: a.client, Target: b.client, Of: stream.PartitionOf{Cluster: a.cluster, Table: a.table, Partition: p}, Sources: a.partitions,
		Stream: streamName, Table: b.table, Targets: b.partitions,
	}
}

func seedAll(t *testing.T, a, b *site, change func(*seed.Options)) (total seed.Progress) {
	t.Helper()
	for p := range a.partitions {
		o := seedOf(a, b, p)
		if change != nil {
			change(&o)
		}
		r, err := seed.Run(t.Context(), o)
		must(t, err)
		total.Rows, total.Bytes, total.Put = total.Rows+r.Rows, total.Bytes+r.Bytes, total.Put+r.Put
		total.Removed, total.Replaced, total.Same = total.Removed+r.Removed, total.Replaced+r.Replaced, total.Same+r.Same
		total.Elapsed += r.Elapsed
	}
	return total
}

// link brings what a writes to b, from where b stands, in place of a publisher, Kafka and an applier: until stop is called.
func link(t *testing.T, a, b *site) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for p := range a.partitions {
		wg.Go(func() {
			if err := linkPartition(ctx, a, b, p); err != nil && ctx.Err() == nil {
				t.Errorf("link of partition %d: %v", p, err)
			}
		})
	}
	return sync.OnceFunc(func() { cancel(); wg.Wait() })
}

func linkPartition(ctx context.Context, a, b *site, p int32) error {
	src := stream.Source{Cluster: a.cluster, Table: a.table, Partition: p, Partitions: a.partitions}
	shape := position.Shape{Sources: a.partitions, Targets: b.partitions}
	held := map[int32]stream.Position{}
	for _, q := range shape.Holders(p) {
		at, _, ok := b.group(q).Position(src.Of())
		if !ok {
			return fmt.Errorf("partition %d was not seeded", q)
		}
		held[q] = at
	}
	split, err := position.NewSplitter(shape, p, held)
	if err != nil {
		return err
	}
	at := split.Resume()
	reader := stream.NewReader(at)
	cutter := stream.NewCutter(src, stream.Options{Origin: a.cluster}, stream.Progress{Sent: at, Scanned: at.Index})
	for ctx.Err() == nil {
		entries, err := a.group(p).Entries(cutter.Next(), 1<<20)
		if err != nil {
			return err
		}
		if len(entries) == 0 {
			time.Sleep(2 * time.Millisecond)
		}
		for _, e := range entries {
			records, err := cutter.Cut(e.Index, e.Term, bytes.Clone(e.Data))
			if err != nil {
				return err
			}
			for i := range records {
				if err := deliver(b, &reader, split, &records[i]); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func deliver(b *site, reader *stream.Reader, split *position.Splitter, r *stream.Record) error {
	take, err := reader.Accept(&r.Header)
	if err != nil || !take {
		return err
	}
	var entry mutation.Entry
	if err := r.Entry(&entry); err != nil {
		return err
	}
	advances, err := split.Split(r, &entry)
	if err != nil {
		return err
	}
	if entry.Closed != 0 {
		advances = append(advances, split.CatchUp(r.Position)...)
	}
	done := make(chan replica.ReceivedResult, len(advances))
	for _, adv := range advances {
		b.group(adv.Target).Receive(&replica.Received{
			Source: r.Source.Of(), From: adv.From, To: adv.To, Closed: entry.Closed, Batches: adv.Batches,
			Done: func(r replica.ReceivedResult) { done <- r },
		})
	}
	for range advances {
		if got := <-done; got.Err != nil || got.Outcome != stream.Apply {
			return fmt.Errorf("%+v", got)
		}
	}
	return nil
}
