package sites

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var east = manifest.Cluster{UUID: "00000000-0000-4000-8000-000000000001", ID: 1, Name: "east"}

// archived is a site whose table goes into a log archive, and the folder of its backups.
type archived struct {
	*site
	folder string
	files  blob.Store
	store  *store.Store
	wanted stream.Wanted
	others []metaapi.Stream // that the table publishes as well
	sink   *archive.Archive // of who publishes
	loads  *node.Loads
	linked bool
	far    *farSite // whose writes come over a link, nil = there is none
}

func newArchived(t *testing.T, partitions int32) *archived {
	a := &archived{site: newSiteOn(t, 1, partitions, engine.OSFS, t.TempDir()), folder: t.TempDir()}
	var err error
	a.files, err = local.Open(a.folder)
	must(t, err)
	t.Cleanup(func() { _ = a.files.Close() })
	a.store, err = store.Create(t.Context(), a.files, east)
	must(t, err)
	config, err := json.Marshal(archive.Config{To: a.folder, Owner: east})
	must(t, err)
	a.wanted = stream.Wanted{Name: archive.StreamPrefix + a.folder, Generation: 1, Config: config}
	a.describe(metaapi.TableAvailable)
	a.openLoads()
	return a
}

// describe tells the partitions of their table, as nodes do: with the stream as it is wanted.
func (a *archived) describe(status metaapi.TableStatus) {
	a.t.Helper()
	d := a.descriptor()
	d.Status, d.Linked = status, a.linked
	d.Streams = append([]metaapi.Stream{{Name: a.wanted.Name, Generation: a.wanted.Generation, Config: a.wanted.Config, Standing: true}}, a.others...)
	must(a.t, a.setTable(d))
}

// flaky fails one of three writes of segments, and one of twelve others: half of those after it was done.
type flaky struct {
	blob.Store
	segments, others *atomic.Int64
}

func (f *flaky) Create(ctx context.Context, name string, content blob.Content) (blob.Info, error) {
	n, every := f.segments, int64(6)
	if !strings.HasPrefix(name, archive.Folder) {
		n, every = f.others, 24
	}
	turn := n.Add(1) % every
	if turn == 2 {
		return blob.Info{}, blob.ErrUnavailable
	}
	info, err := f.Store.Create(ctx, name, content)
	if turn == 5 {
		return blob.Info{}, blob.ErrUnavailable
	}
	return info, err
}

// publish is a node that leads all partitions, until stop is called: it then dies in the middle of what it does.
func (a *archived) publish(every time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	log := slog.New(slog.DiscardHandler)
	var segments, others atomic.Int64
	a.sink = archive.New(archive.Options{Node: 1, Every: every, File: a.staged, Open: func(context.Context, string) (blob.Store, error) {
		files, err := local.Open(a.folder)
		return &flaky{files, &segments, &others}, err
	}})
	m := stream.NewManager(stream.ManagerOptions{
		Partitions: func() (list []stream.Partition) {
			for i := range a.partitions {
				list = append(list, stream.Partition{Source: stream.Source{Cluster: 1, Table: a.table, Partition: i, Partitions: a.partitions}, Log: a.group(i)})
			}
			return list
		},
		Wanted: func(int32) []stream.Wanted { return []stream.Wanted{a.wanted} }, Open: a.sink.Open, Log: log,
	})
	var wg sync.WaitGroup
	wg.Go(func() { _ = a.sink.Run(ctx) })
	wg.Go(func() { _ = m.Run(ctx) })
	stop = sync.OnceFunc(func() { cancel(); wg.Wait() })
	a.t.Cleanup(stop)
	return stop
}

// backup stores what each partition has applied by now: without a cut, so that they stand at different moments.
func (a *archived) backup() *manifest.Manifest {
	return a.backupOf(func(i int32) string {
		dir := filepath.Join(a.t.TempDir(), "checkpoint")
		must(a.t, a.group(i).ReadApplied(func(v replica.View) error { return v.Engine().Checkpoint(dir) }))
		return dir
	}, time.Now)
}

// backupOf stores a checkpoint of each partition. at is called when there are all.
func (a *archived) backupOf(checkpoint func(partition int32) (dir string), at func() time.Time) *manifest.Manifest {
	t := a.t
	pin := "create-" + strconv.FormatInt(time.Now().UnixNano(), 10)
	must(t, a.store.Pin(t.Context(), pin, "a test"))
	w, err := a.store.Writer(t.Context(), pin)
	must(t, err)
	table := manifest.Table{ID: a.table, Name: "users", PartitionCount: a.partitions, ReplicaCount: 1, Envs: map[string]string{}}
	for i := range a.partitions {
		dir := checkpoint(i)
		open, err := rows.Open(dir)
		must(t, err)
		at := open.Applied()
		p := manifest.Partition{Index: i, RaftIndex: at.Index, RaftTerm: at.Term, Epoch: 1, HLCMicros: uint64(at.HLC)}
		must(t, open.Close())
		p.Files, _, err = w.Upload(t.Context(), dir, store.UploadOptions{})
		must(t, err)
		table.Partitions = append(table.Partitions, p)
	}
	now := at()
	m := &manifest.Manifest{
		Format: manifest.Format, ID: manifest.NewID(now.UnixMicro()), Cluster: east, CutMicros: now.UnixMicro(), CompletedUnixMs: now.UnixMilli(),
		Tables: []manifest.Table{table},
	}
	must(t, a.store.Commit(t.Context(), pin, m))
	must(t, a.store.Unpin(t.Context(), pin))
	return m
}

// oracle is what clients know of their rows: of those of whom the answer has come. Each client has its own.
type oracle struct {
	busy sync.RWMutex // read-locked by a client from a request to its answer
	mu   sync.Mutex   // guards what follows
	rows map[string]known
	// touched are the rows that were written since a load has begun, which stay: nil = none is under way.
	touched map[string]bool
}

type known struct {
	value   string
	expires uint32
}

type moment struct {
	at   hlc.Timestamp
	rows map[string]known
}

// now is a moment at which no client waits for an answer.
func (o *oracle) now() moment {
	o.busy.Lock()
	defer o.busy.Unlock()
	return o.moment()
}

// moment is now for a caller that holds busy.
func (o *oracle) moment() moment {
	time.Sleep(time.Millisecond)
	m := moment{at: hlc.Of(time.Now()), rows: maps.Clone(o.rows)}
	time.Sleep(time.Millisecond)
	return m
}

func (m *moment) live() map[string]string {
	out := map[string]string{}
	for key, k := range m.rows {
		if !keys.Expired(k.expires, keys.ExpiryNow(m.at.Time())) {
			out[key] = k.value
		}
	}
	return out
}

// client writes rows of its own until ctx ends.
func (o *oracle) client(ctx context.Context, a *archived, id int) {
	rng := rand.New(rand.NewPCG(uint64(id), 1))
	for n := 0; ctx.Err() == nil; n++ {
		key := fmt.Appendf(nil, "user%d-%d", id, rng.IntN(12))
		if rng.IntN(20) == 0 { // one that is written seldom: what a load has to leave alone is still there when it is looked for
			key = fmt.Appendf(nil, "loaded%d", id+8*rng.IntN(12))
		}
		o.write(a, rng, keys.Encode(key, []byte("s")), fmt.Sprintf("%d.%d", id, n))
	}
}

func (o *oracle) write(a *archived, rng *rand.Rand, key []byte, value string) {
	o.busy.RLock()
	defer o.busy.RUnlock()
	o.mu.Lock()
	old := o.rows[string(key)]
	o.mu.Unlock()
	next, wrote := known{value: value}, true
	done := make(chan error, 1)
	w := &replica.Write{RouteKey: key, Done: func(r replica.Result) { done <- r.Err }}
	put := mutation.Mutation{Op: mutation.OpPut, Key: key, Value: []byte(value)}
	switch kind := rng.IntN(8); {
	case kind == 0:
		w.Mutations = []mutation.Mutation{{Op: mutation.OpDelete, Key: key}}
		next = known{}
	case kind <= 2:
		next.expires = keys.ExpiryNow(time.Now()) + 1 + uint32(rng.IntN(2))
		put.ExpireTS = next.expires
		w.Mutations = []mutation.Mutation{put}
	case kind == 3 && old.expires == 0: // check_and_set; a row with a time to live may end meanwhile
		expected := old.value
		if rng.IntN(2) == 0 {
			expected = "something else"
		}
		w.Evaluate = func(r replica.Reader, _ replica.Now) ([]mutation.Mutation, error) {
			v, _, err := r.Get(key)
			if wrote = err == nil && string(v.Data) == expected; !wrote {
				return nil, err
			}
			return []mutation.Mutation{put}, nil
		}
	default:
		w.Mutations = []mutation.Mutation{put}
	}
	if a.far != nil && w.Evaluate == nil && rng.IntN(4) == 0 {
		done <- a.far.write(w.Mutations[0])()
	} else {
		a.of(key).Propose(w)
	}
	if err := <-done; err != nil && (wrote || !errors.Is(err, replica.ErrNoLease)) { // what writes nothing is a read, and a leader that was held up refuses it
		a.t.Errorf("write: %v", err)
	}
	if !wrote { // the row is what it was, or what a load has made of it
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.touched != nil {
		o.touched[string(key)] = true
	}
	if next == (known{}) {
		delete(o.rows, string(key))
	} else {
		o.rows[string(key)] = next
	}
}

func users(m *manifest.Manifest) *manifest.Table { return m.Table("users") }

// restore brings the table back as of a moment, into so many partitions.
func (a *archived) restore(at hlc.Timestamp, partitions int32) (map[string]string, error) {
	m, moment, err := archive.Locate(a.t.Context(), a.store, users, at, true)
	if err != nil {
		return nil, err
	}
	return a.replay(m, moment, partitions)
}

// replay brings the table of a backup to a moment, into so many partitions.
func (a *archived) replay(m *manifest.Manifest, moment *archive.Moment, partitions int32) (map[string]string, error) {
	h, err := archive.Find(a.t.Context(), a.store, a.table, users(m).Sources(0, 1), *moment)
	if err != nil {
		return nil, err
	}
	work := a.t.TempDir()
	var mu sync.Mutex // guards got
	got := map[string]string{}
	var g errgroup.Group
	for i := range max(partitions, a.partitions) { // both are powers of two: so many pairs have rows in common
		from, to := i%a.partitions, i%partitions
		keep := func(key []byte) bool { return keys.PartitionOf(keys.RouteHash(key), partitions) == to }
		g.Go(func() error {
			base, dir := filepath.Join(work, fmt.Sprint("base", i)), filepath.Join(work, fmt.Sprint(i))
			if err := a.store.Fetch(a.t.Context(), users(m).Partitions[from].Files, base, store.FetchOptions{}); err != nil {
				return err
			}
			if err := h.Replay(a.t.Context(), engine.OSFS, base, dir, from, archive.ReplayOptions{Keep: keep}); err != nil {
				return err
			}
			p, err := rows.Open(dir)
			if err != nil {
				return err
			}
			defer p.Close()
			for row, err := range p.Rows(a.t.Context(), rows.Range{AtSeconds: keys.ExpiryNow(moment.At.Time())}) {
				if err != nil {
					return err
				}
				if keep(row.Key) {
					mu.Lock()
					got[string(row.Key)] = string(row.Value.Data)
					mu.Unlock()
				}
			}
			return nil
		})
	}
	return got, g.Wait()
}

// Any moment comes back as the clients knew it, whoever led meanwhile, whatever failed, and into any partition count, with bulk loads among the writes, some
// of which another cluster has taken in first, and with writes that come over a link: at once, late, or too late to count. PEGASUS_MOMENTS says how many.
//
//suite:norace
func TestAnyMomentComesBack(t *testing.T) {
	testenv.Slow(t)
	count := 10
	if text := os.Getenv("PEGASUS_MOMENTS"); text != "" {
		n, err := strconv.Atoi(text)
		must(t, err)
		count = n
	}
	for name, linked := range map[string]bool{"alone": false, "linked": true} {
		t.Run(name, func(t *testing.T) { anyMomentComesBack(t, linked, (count+1)/2) })
	}
}

func anyMomentComesBack(t *testing.T, linked bool, count int) {
	a := newArchived(t, 4)
	a.linked = linked
	a.describe(metaapi.TableAvailable)
	stop := a.publish(50 * time.Millisecond)
	o := &oracle{rows: map[string]known{}}
	now := o.now
	if linked {
		a.far = newFarSite(a.site)
		now = func() moment { return a.far.lagging(o) }
	}
	seed := rand.Uint64()
	t.Logf("loads are drawn from %d", seed)
	l := &loader{a: a, o: o, rng: rand.New(rand.NewPCG(seed, 1))}
	ctx, end := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for id := range 8 {
		clients.Go(func() { o.client(ctx, a, id) })
	}
	time.Sleep(100 * time.Millisecond)
	var moments []moment
	for i := range count {
		switch {
		case i%5 == 0:
			a.backup()
		case i%5 == 3: // another node leads
			stop()
			stop = a.publish(50 * time.Millisecond)
		}
		l.step()
		a.sweep()
		time.Sleep(time.Duration(rand.IntN(300)) * time.Millisecond)
		moments = append(moments, now())
	}
	end()
	clients.Wait()
	a.archivedUpTo(moments[len(moments)-1].at)
	for i, m := range moments {
		got, err := a.restore(m.at, []int32{4, 2, 8}[i%3])
		must(t, err)
		if want := m.live(); !maps.Equal(got, want) {
			t.Errorf("moment %d, %s: %s", i, m.at, differences(got, want))
		}
	}
}

func differences(got, want map[string]string) (text string) {
	for key, v := range want {
		if got[key] != v {
			text += fmt.Sprintf("\n%q is %q, want %q", key, got[key], v)
		}
	}
	for key, v := range got {
		if _, ok := want[key]; !ok {
			text += fmt.Sprintf("\n%q is %q, want nothing", key, v)
		}
	}
	return text
}

// archivedUpTo waits until the archive reaches beyond a moment.
func (a *archived) archivedUpTo(at hlc.Timestamp) {
	a.t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		_, _, err := archive.Locate(a.t.Context(), a.store, users, at, true)
		if err == nil {
			return
		}
		if !errors.Is(err, archive.ErrOutside) || time.Now().After(deadline) {
			a.t.Fatal(err)
		}
	}
}

// While a table was dropped there were no rows, whatever it had before and has again: such a moment is refused, and those around it are named.
func TestARecallIsAGap(t *testing.T) {
	testenv.Slow(t)
	a := newArchived(t, 2)
	stop := a.publish(20 * time.Millisecond)
	a.backup()
	a.load(0, 20, func(int) string { return "old" })
	before := hlc.Of(time.Now())
	a.archivedUpTo(before)
	stop() // nodes publish nothing of a table that is dropped
	a.describe(metaapi.TableDropped)
	during := hlc.Of(time.Now())
	a.wanted.Generation++ // as the control plane has it of a recall
	a.describe(metaapi.TableAvailable)
	a.publish(20 * time.Millisecond)
	a.load(20, 40, func(int) string { return "new" })
	gap := ""
	testenv.Await(t, "the expected rows", func() bool {
		_, _, err := archive.Locate(t.Context(), a.store, users, during, true)
		if !errors.Is(err, archive.ErrOutside) {
			t.Fatalf("the archive leads across the time without the table: %v", err)
		}
		gap = err.Error()
		return strings.Contains(gap, "lacks the writes of partition") // else the archive has not got to the time after it
	})
	if !strings.Contains(gap, "before that, you can restore any time from") {
		t.Error(gap)
	}
	a.backup()
	a.load(40, 50, func(int) string { return "newer" })
	after := hlc.Of(time.Now())
	a.archivedUpTo(after)
	for at, want := range map[hlc.Timestamp]int{before: 20, after: 50} {
		if got, err := a.restore(at, 2); err != nil || len(got) != want {
			t.Errorf("%s: %d rows, want %d: %v", at, len(got), want, err)
		}
	}
}
