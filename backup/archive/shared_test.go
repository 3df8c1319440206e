package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// manyTables is a folder with a backup of several tables, whose ids are 1 and up.
type manyTables struct {
	*fixture
	last map[int32]uint64 // the index that each table's log has reached
}

func newManyTables(t *testing.T, count int, key *store.Key) *manyTables {
	m := &manyTables{fixture: newFixture(t), last: map[int32]uint64{}}
	must(t, m.store.Remove(t.Context(), m.base.ID))
	var tables []backuptest.Table
	for i := range count {
		tables = append(tables, backuptest.Table{Name: fmt.Sprintf("t%03d", i+1), Partitions: 1, Timeline: stream.TimelineID(0xa).String()})
		m.last[int32(i+1)] = 7
	}
	m.store = m.store.WithKey(key)
	m.base = backuptest.Make(t, m.store, tables...)
	m.cut = hlc.Timestamp(m.base.CutMicros)
	return m
}

// next returns the next record of a table.
func (m *manyTables) next(table int32) stream.Record {
	m.last[table]++
	r := m.record(m.last[table]-1, m.last[table])
	r.Table, r.Timelines = table, stream.NewTimelines(stream.Timeline{ID: 0xa, From: 1})
	return r
}

func (m *manyTables) nextRun(table int32) []*growing {
	g := new(growing)
	_, err := g.add(new(m.next(table)))
	must(m.t, err)
	return []*growing{g}
}

// share stores a shared file of node 1 with one record of some tables, or of all.
func (m *manyTables) share(ids ...int32) string {
	if len(ids) == 0 {
		ids = slices.Collect(maps.Keys(m.last))
	}
	var tables []tableRuns
	for _, id := range ids {
		tables = append(tables, tableRuns{id, m.nextRun(id)})
	}
	data, name, err := encodeShared(m.store, 1, 0, tables)
	must(m.t, err)
	_, err = m.files.Create(m.t.Context(), name, data.content())
	must(m.t, err)
	return name
}

// alone stores a segment with one record of a table.
func (m *manyTables) alone(table int32) string {
	data, made, err := encode(m.store, table, 1, m.nextRun(table), true)
	must(m.t, err)
	_, err = m.files.Create(m.t.Context(), made.name, data.content())
	must(m.t, err)
	return made.name
}

// reads returns the index up to which a restore reads every record of a table from a folder, and the plan's refusal.
func (m *manyTables) reads(s *store.Store, table int32) (uint64, error) {
	ctx := m.t.Context()
	p, err := NewPlanner(ctx, s)
	must(m.t, err)
	plan, err := p.Plan(ctx, Query{Table: table, At: Newest, Exact: true})
	if must(m.t, err); plan.Refusal != nil || plan.Moment == nil {
		return 7, plan.Refusal
	}
	h, err := Find(ctx, s, table, m.base.Tables[table-1].Sources(0, 1), *plan.Moment)
	must(m.t, err)
	last := uint64(7)
	err = each(ctx, s, h.parts[0], func(_ *piece, records []stream.Record) error {
		for _, r := range records {
			if r.Table != table || r.Prev.Index > last {
				return fmt.Errorf("record %s of table %d after index %d", r.Position, r.Table, last)
			}
			last = max(last, r.Index)
		}
		return nil
	})
	return last, err
}

// wantAll checks that a folder restores everything of all tables but some.
func (m *manyTables) wantAll(what string, s *store.Store, except ...int32) {
	m.t.Helper()
	for table, want := range m.last {
		if got, err := m.reads(s, table); (err != nil || got != want) != slices.Contains(except, table) {
			m.t.Errorf("%s: table %d is read up to %d of %d: %v", what, table, got, want, err)
		}
	}
}

func (m *manyTables) separator(s *store.Store) *separator {
	return &separator{store: s, wanted: anyFile, grace: mergeGrace, lock: func(p store.LockPeriod) store.LockPeriod { return p }}
}

func (m *manyTables) separate(after time.Duration) error {
	_, err := m.separator(m.store).run(m.t.Context(), time.Now().Add(after))
	return err
}

func filesBelow(t testing.TB, s *store.Store, folder string) []named {
	all, err := listFolder(t.Context(), s, folder)
	must(t, err)
	return all
}

func (m *manyTables) change(name string, edit func(content []byte)) (undo func()) {
	path := filepath.Join(m.dir, name)
	good, err := os.ReadFile(path)
	must(m.t, err)
	bad := bytes.Clone(good)
	edit(bad)
	must(m.t, os.WriteFile(path, bad, 0o644))
	return func() { must(m.t, os.WriteFile(path, good, 0o644)) }
}

func (m *manyTables) memberOf(name string, table int32) *member {
	info, err := m.files.Stat(m.t.Context(), name)
	must(m.t, err)
	d, err := readDirectory(m.t.Context(), m.store, named{name: name, bytes: info.Bytes})
	must(m.t, err)
	return d.member(table)
}

func (m *manyTables) verifyTable(table int32) *LogCheck {
	p, err := NewPlanner(m.t.Context(), m.store)
	must(m.t, err)
	check, err := p.VerifyLog(m.t.Context(), BackupOf(m.base, &m.base.Tables[table-1]), store.VerifyOptions{})
	must(m.t, err)
	return check
}

func testKey(t *testing.T) *store.Key {
	key, err := store.ReadKey("testdata/format4/newer.key")
	must(t, err)
	return key
}

func TestSharedFilesAreSeparated(t *testing.T) {
	for name, key := range map[string]*store.Key{"plain": nil, "encrypted": testKey(t)} {
		t.Run(name, func(t *testing.T) {
			m := newManyTables(t, 3, key)
			m.share()
			m.alone(2)
			m.share(1, 2)
			m.share()
			m.wantAll("shared", m.store)
			for _, step := range []struct {
				after       time.Duration
				shared, own int
			}{{0, 4, 1}, {mergeGrace / 2, 4, 1}, {2 * mergeGrace, 0, 1}, {3 * mergeGrace, 0, 1}} {
				must(t, m.separate(step.after))
				if shared, own := filesBelow(t, m.store, sharedFolder), filesBelow(t, m.store, tableFolder(3)); len(shared) != step.shared || len(own) != step.own {
					t.Errorf("after %s: %d shared files and %d segments, want %+v", step.after, len(shared), len(own), step)
				}
				m.wantAll(fmt.Sprint("after ", step.after), m.store)
			}
			ix, err := checkedIndex(t.Context(), m.store, filesBelow(t, m.store, tableFolder(3))[0])
			if must(t, err); ix.KeyID != key.ID() || (ix.MAC != "") != (key != nil) {
				t.Errorf("the segment has key %q and MAC %q", ix.KeyID, ix.MAC)
			}
		})
	}
}

// failing fails one write or removal, by its number.
type failing struct {
	blob.Store
	left atomic.Int32
	dead bool // all later ones fail too, as after a crash
}

var errPlanted = errors.New("a planted failure")

func (f *failing) fails() bool { left := f.left.Add(-1); return left == -1 || f.dead && left < 0 }

func (f *failing) Create(ctx context.Context, name string, content blob.Content) (blob.Info, error) {
	if f.fails() {
		return blob.Info{}, errPlanted
	}
	return f.Store.Create(ctx, name, content)
}

func (f *failing) Remove(ctx context.Context, name string) error {
	if f.fails() {
		return errPlanted
	}
	return f.Store.Remove(ctx, name)
}

func TestSeparationMayStopAnywhere(t *testing.T) {
	for _, dead := range []bool{false, true} {
		for step, finished := int32(0), false; !finished; step++ {
			m := newManyTables(t, 2, nil)
			m.share()
			m.share()
			files := &failing{Store: m.files, dead: dead}
			files.left.Store(step)
			s, err := store.Open(t.Context(), files)
			must(t, err)
			_, first := m.separator(s).run(t.Context(), time.Now())
			_, second := m.separator(s).run(t.Context(), time.Now().Add(2*mergeGrace))
			finished = first == nil && second == nil
			m.wantAll(fmt.Sprint("stopped at step ", step), m.store)
			must(t, errors.Join(m.separate(2*mergeGrace), m.separate(2*mergeGrace)))
			m.wantAll(fmt.Sprint("resumed at step ", step), m.store)
			if left := filesBelow(t, m.store, sharedFolder); len(left) > 0 {
				t.Errorf("step %d leaves %v", step, left)
			}
		}
	}
}

func TestSharedFilesOutliveBadSegments(t *testing.T) {
	for name, c := range map[string]struct {
		harm func(m *manyTables, segment string)
		kept bool
	}{
		"lost":    {func(m *manyTables, segment string) { must(t, m.files.Remove(t.Context(), segment)) }, true},
		"damaged": {func(m *manyTables, segment string) { m.flip(segment) }, true},
		"merged": {func(m *manyTables, segment string) {
			_, err := merge(t.Context(), m.store, 2, filesBelow(t, m.store, tableFolder(2)))
			must(t, errors.Join(err, m.files.Remove(t.Context(), segment)))
		}, false},
	} {
		m := newManyTables(t, 2, nil)
		file := m.share()
		must(t, m.separate(0))
		c.harm(m, filesBelow(t, m.store, tableFolder(2))[0].name)
		must(t, m.separate(2*mergeGrace))
		if _, err := m.files.Stat(t.Context(), file); (err == nil) != c.kept {
			t.Errorf("%s: the shared file: %v", name, err)
		}
		must(t, m.separate(2*mergeGrace))
		if m.wantAll(name, m.store); len(filesBelow(t, m.store, sharedFolder)) > 0 {
			t.Errorf("%s: shared files remain", name)
		}
	}
}

func TestEveryChangeOfASharedFileIsFound(t *testing.T) {
	m := newManyTables(t, 2, nil)
	name := m.share()
	file := filesBelow(t, m.store, sharedFolder)[0]
	want, err := readShared(t.Context(), m.store, file)
	must(t, err)
	for i := headerBytes; i < int(file.bytes); i++ {
		undo := m.change(name, func(content []byte) { content[i] ^= 4 })
		got, err := readShared(t.Context(), m.store, file)
		undo()
		same := err == nil && slices.EqualFunc(got.members, want.members, func(a, b wholeSegment) bool {
			x, _ := json.Marshal(a.index)
			y, _ := json.Marshal(b.index)
			return bytes.Equal(x, y)
		})
		if !errors.Is(err, ErrDamaged) && !(same && int64(i) >= want.indexesAt) { // gzip ignores parts of its header
			t.Fatalf("byte %d of %d: %v", i, file.bytes, err)
		}
	}
}

func TestHostileDirectory(t *testing.T) {
	m := newManyTables(t, 2, nil)
	name := m.share()
	file := filesBelow(t, m.store, sharedFolder)[0]
	whole, err := readShared(t.Context(), m.store, file)
	must(t, err)
	for what, edit := range map[string]func([]member){
		"huge runs":      func(all []member) { all[0].RunBytes = 1<<63 - 1 },
		"negative index": func(all []member) { all[0].IndexBytes, all[1].IndexBytes = -1, all[0].IndexBytes+all[1].IndexBytes+1 },
		"another table":  func(all []member) { all[1].Table = 3 },
		"out of order":   func(all []member) { all[0].Table, all[1].Table = 2, 1 },
		"moved border":   func(all []member) { all[0].RunBytes, all[1].RunBytes = all[0].RunBytes+1, all[1].RunBytes-1 },
	} {
		d := directory{Format: sharedFormat, Tables: slices.Clone(whole.Tables)}
		edit(d.Tables)
		content := slices.Concat(whole.data[:whole.indexesAt], whole.indexes, d.encode())
		must(t, os.WriteFile(filepath.Join(m.dir, name), content, 0o644))
		file.bytes = int64(len(content))
		if _, err := readShared(t.Context(), m.store, file); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestRenamedSharedFileIsRefused(t *testing.T) {
	m := newManyTables(t, 2, testKey(t))
	name := filepath.Join(m.dir, m.share())
	must(t, os.Rename(name, name[:len(name)-20]+"0123456789abcdef.log"))
	m.share()
	m.wantAll("renamed", m.store, 1, 2)
}

// The findings of one table reach a status that has read the file before, and the checks of other tables leave them alone.
func TestDamageInASharedFileHitsOneTable(t *testing.T) {
	for part, offset := range map[string]func(*member) int64{
		"run":   func(m *member) int64 { return m.runsAt + 20 },
		"index": func(m *member) int64 { return m.indexAt + m.IndexBytes/2 },
	} {
		m := newManyTables(t, 3, nil)
		name := m.share()
		m.share()
		status := &Planner{Incremental: true}
		wantRefused := func(when string, tables ...int32) {
			must(t, status.Refresh(t.Context(), m.store))
			for table := range m.last {
				plan, err := status.Plan(t.Context(), Query{Table: table, At: Newest, Exact: true})
				if must(t, err); errors.Is(plan.Refusal, ErrDamaged) != slices.Contains(tables, table) {
					t.Errorf("%s, %s: table %d: %v", part, when, table, plan.Refusal)
				}
			}
		}
		wantRefused("intact")
		at := offset(m.memberOf(name, 2))
		undo := m.change(name, func(content []byte) { content[at] ^= 1 })
		for _, table := range []int32{2, 1, 3} {
			if check := m.verifyTable(table); (len(check.Damage) > 0) != (table == 2) || check.Segments != 2 {
				t.Errorf("%s: table %d: %+v", part, table, check)
			}
		}
		wantRefused("verified", 2)
		must(t, errors.Join(m.separate(0), m.separate(2*mergeGrace)))
		m.wantAll(part+", separated", m.store, 2)
		undo()
		m.verifyTable(2)
		wantRefused("repaired")
	}
}

func TestSeparationRecordsDamage(t *testing.T) {
	m := newManyTables(t, 2, nil)
	m.flip(m.share())
	m.share()
	if err := m.separate(0); !errors.Is(err, ErrDamaged) {
		t.Errorf("the first pass: %v", err)
	}
	must(t, m.separate(2*mergeGrace))
	if _, err := m.reads(m.store, 1); !errors.Is(err, ErrOutside) || len(filesBelow(t, m.store, sharedFolder)) != 1 {
		t.Errorf("%v, with %v", err, filesBelow(t, m.store, sharedFolder))
	}
	m.wantAll("separated", m.store, 1)
}

func TestLostDirectoryConcernsOnlyArchivedTables(t *testing.T) {
	m := newManyTables(t, 3, nil)
	m.change(m.share(1, 2), func(content []byte) { content[len(content)-trailerBytes-3] ^= 1 })
	m.share(1, 2)
	for table, want := range map[int32]bool{1: true, 2: true, 3: false} {
		if _, err := m.reads(m.store, table); errors.Is(err, ErrDamaged) != want || (len(m.verifyTable(table).Damage) > 0) != want {
			t.Errorf("table %d: %v", table, err)
		}
	}
}

// counted counts the requests for log.
type counted struct {
	blob.Store
	lists, opens atomic.Int32
}

func (c *counted) List(ctx context.Context, folder string) iter.Seq2[blob.Info, error] {
	if strings.Contains(folder, Folder) {
		c.lists.Add(1)
	}
	return c.Store.List(ctx, folder)
}

func (c *counted) Open(ctx context.Context, name string, offset, bytes int64) (io.ReadCloser, error) {
	if strings.HasPrefix(name, Folder) {
		c.opens.Add(1)
	}
	return c.Store.Open(ctx, name, offset, bytes)
}

func (c *counted) Close() error { return nil }

func TestStatusReadsASharedFileOnce(t *testing.T) {
	const tables, written = 8, 5
	m := newManyTables(t, tables, nil)
	files := &counted{Store: m.files}
	s, err := store.Open(t.Context(), files)
	must(t, err)
	latest, past := &Planner{Incremental: true}, new(Planner)
	for range 2 {
		for range written {
			m.share()
		}
		must(t, latest.Refresh(t.Context(), s))
		past.Follow(latest)
		for table, last := range m.last {
			for _, p := range []*Planner{latest, past} {
				if plan, err := p.Plan(t.Context(), Query{Table: table, At: Newest, Exact: true}); err != nil || plan.Until != m.stamp(last) {
					t.Fatalf("%+v, %v", plan, err)
				}
			}
		}
		if lists, opens := files.lists.Swap(0), files.opens.Swap(0); lists != tables+2 || opens != written {
			t.Errorf("%d listings and %d reads", lists, opens)
		}
	}
}

func TestIndexesBeyondTheCacheAreReadByTable(t *testing.T) {
	m := newManyTables(t, 2, nil)
	m.share()
	dirs := &directories{bytes: cachedIndexBytes}
	members, err := expand(t.Context(), m.store, dirs, filesBelow(t, m.store, sharedFolder))
	must(t, err)
	ix, err := checkedIndex(t.Context(), m.store, members[1])
	if err != nil || ix.Table != 2 || members[1].directory.indexes != nil {
		t.Errorf("%+v, %v", ix, err)
	}
}

// node runs an Archive that writes when it is flushed.
type node struct {
	*Archive
	m     *manyTables
	sinks map[int32]stream.Sink
}

func (m *manyTables) node(id uint32, files blob.Store, share bool, folder func(table int32) string) *node {
	n := &node{m: m, sinks: map[int32]stream.Sink{}, Archive: New(Options{
		Node: id, Every: time.Hour, MayShare: func() bool { return share },
		Open:     func(context.Context, string) (blob.Store, error) { return &counted{Store: files}, nil },
		Identity: func(int32, string) string { return m.store.Identity() },
	})}
	for table := range m.last {
		config := fmt.Sprintf(`{"to":%q,"owner":{"uuid":%q}}`, folder(table), backuptest.Owner.UUID)
		feed, err := n.Open(stream.Wanted{Config: []byte(config)}, stream.Source{Table: table, Partitions: 1})
		must(m.t, err)
		n.sinks[table] = feed.Sink
	}
	return n
}

// publish archives one record of each table, which edit may change.
func (n *node) publish(edit func(*stream.Record)) {
	var answers, running sync.WaitGroup
	for table, sink := range n.sinks {
		r := n.m.next(table)
		edit(&r)
		answers.Add(1)
		sink.Publish([]stream.Record{r}, func(err error) {
			defer answers.Done()
			if err != nil {
				n.m.t.Error(err)
			}
		})
		sink.(stream.Flusher).Flush()
	}
	ctx, stop := context.WithCancel(n.m.t.Context())
	running.Go(func() { _ = n.Run(ctx) })
	answers.Wait()
	stop()
	running.Wait()
}

func oneFolder(int32) string { return "a" }

func TestTablesShareAFile(t *testing.T) {
	same := func(*stream.Record) {}
	for name, c := range map[string]struct {
		share       bool
		failures    bool
		folder      func(int32) string
		edit        func(*stream.Record)
		shared, own int
	}{
		"small tables":            {share: true, folder: oneFolder, edit: same, shared: 1},
		"below cluster version 5": {folder: oneFolder, edit: same, own: 4},
		"the shared file fails":   {share: true, failures: true, folder: oneFolder, edit: same, own: 4},
		"other settings":          {share: true, folder: func(id int32) string { return fmt.Sprint(id / 2) }, edit: same, shared: 1, own: 2},
		"a large table": {share: true, folder: oneFolder, shared: 1, own: 1, edit: func(r *stream.Record) {
			if r.Table == 1 {
				h, _ := mutation.ParseHeader(r.Body)
				var b mutation.Builder
				b.Add(&mutation.Batch{TS: h.HLC, Mutations: []mutation.Mutation{{Op: mutation.OpPut, Key: []byte("\x00\x01k"), Value: make([]byte, maxSharedBytes)}}})
				r.Body = b.Seal(mutation.KindData, 1, h.HLC, 0)
			}
		}},
	} {
		m := newManyTables(t, 4, nil)
		files := &failing{Store: m.files}
		if !c.failures {
			files.left.Store(-1)
		}
		m.node(1, files, c.share, c.folder).publish(c.edit)
		if shared, all := len(filesBelow(t, m.store, sharedFolder)), len(filesBelow(t, m.store, Folder)); shared != c.shared || all-shared != c.own {
			t.Errorf("%s: %d of %d files are shared", name, shared, all)
		}
		m.wantAll(name, m.store)
	}
}

func TestNodeSeparatesItsOwnAndAbandonedFiles(t *testing.T) {
	m := newManyTables(t, 2, nil)
	m.share()
	n := m.node(2, m.files, true, oneFolder)
	n.publish(func(*stream.Record) {})
	wantLeft := func(want int) {
		t.Helper()
		for range 2 {
			n.separate(t.Context(), time.Now().Add(2*mergeGrace))
		}
		if left := filesBelow(t, m.store, sharedFolder); len(left) != want || n.Merges().Failed > 0 {
			t.Errorf("%d shared files are left, want %d; %+v", len(left), want, n.Merges())
		}
		m.wantAll("separated", m.store)
	}
	wantLeft(1)
	old := time.Now().Add(-adoptAfter)
	must(t, os.Chtimes(filepath.Join(m.dir, filesBelow(t, m.store, sharedFolder)[0].name), old, old))
	n.separate(t.Context(), time.Now())
	n.separate(t.Context(), time.Now())
	if records := only(filesBelow(t, m.store, sharedFolder), func(n named) bool { return n.merged }); len(records) != 1 {
		t.Errorf("the abandoned file was separated %d times", len(records))
	}
	wantLeft(0)
}

// watched is a mirror that must restore each table without a gap after every write.
type watched struct {
	blob.Store
	mu    sync.Mutex // held during a write and its check
	check func()
	block func(name string)
}

func (w *watched) Create(ctx context.Context, name string, content blob.Content) (blob.Info, error) {
	w.block(name)
	w.mu.Lock()
	defer w.mu.Unlock()
	defer w.check()
	return w.Store.Create(ctx, name, content)
}

type sharedMirror struct {
	*manyTables
	to       *store.Store
	files    *watched
	follower *Follower
}

func (m *manyTables) mirror() *sharedMirror {
	ctx := m.t.Context()
	files, err := local.Open(m.t.TempDir())
	must(m.t, err)
	m.t.Cleanup(func() { _ = files.Close() })
	r := &sharedMirror{manyTables: m, files: &watched{Store: files, check: func() {}, block: func(string) {}}}
	r.to, err = store.Create(ctx, r.files, backuptest.Owner)
	must(m.t, err)
	must(m.t, r.pair().Backup(ctx, m.base.ID, store.UploadOptions{}))
	r.restart()
	return r
}

func (r *sharedMirror) pair() *store.Mirror {
	return &store.Mirror{From: r.store, To: r.to, Pin: "mirror-"}
}

func (r *sharedMirror) restart() {
	r.follower = NewFollower(*r.pair(), *r.pair())
	r.follower.meetWithin = time.Hour
}

func (r *sharedMirror) wantNoGaps() {
	r.files.check = func() {
		for table := range r.last {
			p, err := NewPlanner(r.t.Context(), r.to)
			if err != nil {
				r.t.Error(err)
			} else if plan, err := p.Plan(r.t.Context(), Query{Table: table, At: Newest, Exact: true}); err != nil || plan.Gap != nil {
				r.t.Errorf("table %d: %+v, %v", table, plan, err)
			}
		}
	}
}

func (r *sharedMirror) start() {
	h, err := MirrorHorizon(r.t.Context(), r.store, r.to, nil)
	must(r.t, errors.Join(err, r.follower.Pass(r.t.Context(), h)))
}

func (r *sharedMirror) pass() error {
	r.start()
	r.follower.Wait()
	return r.follower.Err()
}

func (r *sharedMirror) wantFiles(when string, shared, own int) {
	r.t.Helper()
	if got, all := len(filesBelow(r.t, r.to, sharedFolder)), len(filesBelow(r.t, r.to, Folder)); got != shared || all-got != own {
		r.t.Errorf("%s: the mirror has %d shared files and %d segments, want %d and %d", when, got, all-got, shared, own)
	}
	r.wantAll(when, r.to)
}

func TestMirrorCopiesSharedFilesInOrder(t *testing.T) {
	m := newManyTables(t, 3, nil).mirror()
	for range 3 {
		m.share()
		m.alone(1)
		m.alone(2)
		m.alone(3)
	}
	for range 70 { // so that the origin's segments are known to be no news
		m.share()
	}
	var checks atomic.Int32
	m.wantNoGaps()
	check := m.files.check
	m.files.check = func() {
		if checks.Add(1) <= 15 {
			check()
		}
	}
	must(t, m.pass())
	m.wantFiles("copied", 73, 9)
	must(t, m.separate(0))
	must(t, m.pass())
	m.wantFiles("the origin has separated", 73, 9)
	must(t, m.separate(2*mergeGrace))
	m.restart()
	m.follower.separatedAt = time.Time{}
	must(t, m.pass())
	m.wantFiles("the mirror has separated", 74, 12)
	_, err := m.separator(m.to).run(t.Context(), time.Now().Add(2*mergeGrace))
	m.restart()
	must(t, errors.Join(err, m.pass()))
	m.wantFiles("the mirror has removed", 0, 12)
}

func TestLateTableDelaysNoOtherInAMirror(t *testing.T) {
	m := newManyTables(t, 3, nil).mirror()
	m.follower.meetWithin = 10 * time.Millisecond
	slow, others := m.alone(1), sync.WaitGroup{}
	m.share()
	m.share()
	m.wantNoGaps()
	others.Add(2)
	m.files.block = func(name string) {
		if name == slow {
			others.Wait()
		} else if strings.HasPrefix(name, tableFolder(2)) || strings.HasPrefix(name, tableFolder(3)) {
			others.Done()
		}
	}
	must(t, m.pass())
	m.wantFiles("copied", 0, 4)
	m.restart()
	must(t, m.pass())
	m.wantFiles("compared again", 0, 4)
}

func TestDamagedSharedFileReachesAMirrorInParts(t *testing.T) {
	m := newManyTables(t, 2, nil).mirror()
	m.flip(m.share())
	m.share()
	if err := m.pass(); !errors.Is(err, ErrDamaged) {
		t.Errorf("the mirror says %v", err)
	}
	m.wantAll("copied", m.to, 1)
	if found, err := m.store.Findings(t.Context(), Folder); len(found) != 1 {
		t.Errorf("the origin has the findings %v, want one: %v", found, err)
	}
}

func TestMirrorRepairsASharedFile(t *testing.T) {
	m := newManyTables(t, 2, nil).mirror()
	name := m.share()
	must(t, m.pass())
	copied := &manyTables{fixture: &fixture{t: t, dir: strings.TrimPrefix(m.to.String(), "file://"), store: m.to, base: m.base}}
	copied.flip(name)
	if len(copied.verifyTable(1).Damage) == 0 {
		t.Fatal("the damage was not found")
	}
	m.follower.Recheck()
	must(t, m.pass())
	m.wantFiles("repaired", 1, 0)
}

// The folders in testdata/shared1 stand for what users have stored: never record them again. Of three shared
// files, the first two have been separated, and their record is still there.
func TestGoldenSharedFiles(t *testing.T) {
	for name, key := range map[string]*store.Key{"plain": nil, "encrypted": testKey(t)} {
		dir := filepath.Join("testdata/shared1", name)
		if _, err := os.Stat(dir); err != nil && *record {
			m := newManyTables(t, 2, key)
			m.share()
			m.share()
			must(t, m.separate(0))
			m.share()
			must(t, os.CopyFS(dir, os.DirFS(m.dir)))
		}
		m := &manyTables{fixture: openCopy(t, dir, key), last: map[int32]uint64{1: 10, 2: 10}}
		m.wantAll(name, m.store)
		must(t, m.separate(2*mergeGrace))
		if m.wantAll(name+", separated", m.store); len(filesBelow(t, m.store, sharedFolder)) != 2 {
			t.Errorf("%s has the shared files %v", name, filesBelow(t, m.store, sharedFolder))
		}
	}
}

func TestSharedFileStaysWhileOneTableNeedsIt(t *testing.T) {
	m := newManyTables(t, 3, nil)
	old := m.base.Clone()
	must(t, m.store.Remove(t.Context(), m.base.ID))
	commit := func(age time.Duration, tables int) manifest.ID {
		b := old.Clone()
		m.cut = hlc.Of(time.Now().Add(-age))
		b.ID, b.CutMicros, b.Tables = manifest.NewID(int64(m.cut)), int64(m.cut), b.Tables[:tables]
		for i := range b.Tables {
			b.Tables[i].Partitions[0].HLCMicros, b.Tables[i].Partitions[0].Digest.AtSeconds = uint64(m.cut), keys.ExpiryNow(m.cut.Time())
		}
		must(t, errors.Join(m.store.Pin(t.Context(), "job", "a test"), m.store.Commit(t.Context(), "job", b), m.store.Unpin(t.Context(), "job")))
		return b.ID
	}
	commit(3*time.Hour, 3)
	commit(10*time.Hour, 1)
	expired := commit(9*time.Hour, 3)
	needed, _, unknown := m.share(1, 2), m.share(2, 3), m.share(2, 3)
	m.change(unknown, func(content []byte) { content[len(content)-1] ^= 1 })
	must(t, m.store.Remove(t.Context(), expired))
	_, err := Retire(t.Context(), m.store, false)
	left := filesBelow(t, m.store, sharedFolder)
	if must(t, err); len(left) != 2 || left[0].name != needed || left[1].name != unknown {
		t.Errorf("%+v are left", left)
	}
}
