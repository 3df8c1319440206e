package intake

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

const (
	datasetRows = 120
	expiry      = 1 << 30
)

var must = testenv.Must

func encode(t *testing.T, v any) json.RawMessage {
	t.Helper()
	raw, err := json.Marshal(v)
	must(t, err)
	return raw
}

func openLocal(_ context.Context, url string) (blob.Store, error) { return local.Open(url) }

// keysOf returns the sorted keys that one of count partitions has of a dataset.
func keysOf(index, count int32) (list [][]byte) {
	for i := range datasetRows {
		key := keys.Encode(fmt.Appendf(nil, "user%03d", i), []byte("name"))
		if keys.PartitionOf(keys.RouteHash(key), count) == index {
			list = append(list, key)
		}
	}
	return list
}

func valueOf(key []byte) []byte { return bytes.Repeat(key, 100) }

type dataset struct {
	dir, url string
	*set.Manifest
}

// writeDataset builds a dataset with the id "l". It writes SSTables, so call it outside synctest.
func writeDataset(t *testing.T, partitions int32) dataset {
	t.Helper()
	d := dataset{dir: t.TempDir()}
	d.url = "file://" + d.dir
	store, err := local.Open(d.url)
	must(t, err)
	defer store.Close()
	opts := set.Options{
		LoadID: "l", ClusterUUID: "here", Table: set.Table{Name: "users", PartitionCount: partitions},
		TableBytes: 32 << 10, Scratch: t.TempDir(),
	}
	d.Manifest, err = set.Write(t.Context(), store, opts, func(_ context.Context, w *set.Writer) (err error) {
		for p := range partitions {
			part := w.Partition(p)
			for _, key := range keysOf(p, partitions) {
				err = errors.Join(err, part.Add(key, expiry, valueOf(key)))
			}
			err = errors.Join(err, part.Close())
		}
		return err
	})
	must(t, err)
	return d
}

// stage implements load.Stage in a directory.
type stage struct {
	t     *testing.T
	dir   string
	made  int
	notes []byte
	newer func(key []byte) bool
}

func newStage(t *testing.T) *stage { return &stage{t: t, dir: t.TempDir()} }

func (s *stage) path(f load.File) string { return filepath.Join(s.dir, f.XXH64) }

func (s *stage) MakeFile(_ string, write func(*engine.TableWriter) error) (load.File, error) {
	s.made++
	f := load.File{XXH64: fmt.Sprintf("%016x", s.made)}
	w, err := engine.NewTableWriter(engine.Unsynced(engine.OSFS), s.path(f))
	if err != nil {
		return f, err
	}
	return f, errors.Join(write(w), w.Close())
}

func (s *stage) Scratch(string) (engine.FS, string, error) { return engine.OSFS, s.t.TempDir(), nil }
func (s *stage) SaveNotes(_ string, notes []byte) error    { s.notes = notes; return nil }
func (s *stage) Notes(string) ([]byte, error)              { return s.notes, nil }

func (s *stage) Missing(_ string, files []load.File) (missing []load.File, _ error) {
	for _, f := range files {
		if _, err := os.Stat(s.path(f)); err != nil {
			missing = append(missing, f)
		}
	}
	return missing, nil
}

func (s *stage) Newer(_ string, list [][]byte) (newer []bool, _ error) {
	for _, key := range list {
		newer = append(newer, s.newer != nil && s.newer(key))
	}
	return newer, nil
}

func (s *stage) make(opts MakerOptions, o load.Order) (load.Files, error) {
	if opts.Open == nil {
		opts.Open = openLocal
	}
	var completed, total int64
	files, err := Maker(opts)(s.t.Context(), s, o, func(c, t int64) { completed, total = c, t })
	if err == nil && completed != total {
		s.t.Errorf("progress ends at %d of %d", completed, total)
	}
	return files, err
}

// expect makes the files of an order, and checks that they hold exactly these rows.
func (s *stage) expect(opts MakerOptions, o load.Order, want [][]byte) load.Files {
	s.t.Helper()
	files, err := s.make(opts, o)
	must(s.t, err)
	var got [][]byte
	for _, f := range files.Files {
		must(s.t, engine.ReadTable(engine.OSFS, s.path(f), func(key []byte, v mutation.Value) error {
			if v.Timetag != o.Timetag || v.ExpireTS != expiry || !bytes.Equal(v.Data, valueOf(key)) {
				return fmt.Errorf("row %q has a wrong value, timetag %s or expiry %d", key, v.Timetag, v.ExpireTS)
			}
			got = append(got, bytes.Clone(key))
			return nil
		}))
	}
	if !slices.EqualFunc(got, want, bytes.Equal) || files.MaxTimetag != o.Timetag {
		s.t.Errorf("got %d rows up to timetag %s, want %d others up to %s", len(got), files.MaxTimetag, len(want), o.Timetag)
	}
	return files
}

// order is for the only partition of a table.
func order(t *testing.T, url string, follow *Followed) load.Order {
	o := load.Order{
		Load: "l", Partitions: 1, Timetag: hlc.NewTimetag(5000, 1, false), Started: 3,
		Spec: encode(t, Spec{From: url, Table: "users", Follow: follow}),
	}
	if follow != nil {
		o.Load, o.Timetag, o.ByReference = follow.id(), follow.Timetag, true
	}
	return o
}

func TestMakerRepartitions(t *testing.T) {
	d := writeDataset(t, 4)
	for _, count := range []int32{1, 2, 3, 4, 6, 8} {
		rows := uint64(0)
		for index := range count {
			o := order(t, d.url, nil)
			o.Partition.Index, o.Partitions = index, count
			rows += newStage(t).expect(MakerOptions{}, o, keysOf(index, count)).Rows
		}
		if rows != datasetRows {
			t.Errorf("%d partitions count %d rows, want %d", count, rows, datasetRows)
		}
	}
}

// intake.I3
func TestMakerRefusesBadFiles(t *testing.T) {
	d := writeDataset(t, 2)
	name := d.Partitions[1].Files[0].Name
	path := filepath.Join(d.dir, name)
	good, err := os.ReadFile(path)
	must(t, err)
	flipped := bytes.Clone(good)
	flipped[len(good)/2] ^= 1
	for fault, content := range map[string][]byte{"truncated": good[:len(good)-1], "changed": flipped, "missing": nil} {
		must(t, os.WriteFile(path, content, 0o644))
		if content == nil {
			must(t, os.Remove(path))
		}
		_, err := newStage(t).make(MakerOptions{}, order(t, d.url, nil))
		if !errors.Is(err, load.ErrRefused) || !errors.Is(err, set.ErrInvalid) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v, want a refusal that names %s", fault, err, name)
		}
	}
}

func TestMakerRefusesOnlyPermanentErrors(t *testing.T) {
	good := order(t, writeDataset(t, 1).url, nil)
	replaced := good
	replaced.Load = "earlier"
	down := func(context.Context, string) (blob.Store, error) { return nil, blob.ErrUnavailable }
	stop := func(context.Context, int, time.Duration) error { return context.Canceled }
	for name, c := range map[string]struct {
		opts  MakerOptions
		order load.Order
		want  error
	}{
		"dataset replaced": {MakerOptions{}, replaced, load.ErrRefused},
		"no manifest":      {MakerOptions{}, order(t, "file://"+t.TempDir(), nil), load.ErrRefused},
		"storage down":     {MakerOptions{Open: down}, good, blob.ErrUnavailable},
		"throttle stopped": {MakerOptions{Pace: stop}, good, context.Canceled},
	} {
		_, err := newStage(t).make(c.opts, c.order)
		if !errors.Is(err, c.want) || errors.Is(err, load.ErrRefused) != (c.want == load.ErrRefused) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// farRows serves the rows after Want.Behind from two partitions of another cluster.
func farRows(_ context.Context, _ *Followed, want Want) (parts []iter.Seq2[Row, error], _ error) {
	for p := range int32(2) {
		parts = append(parts, func(yield func(Row, error) bool) {
			for _, key := range keysOf(p, 2) {
				row := Row{key, mutation.Value{ExpireTS: expiry, Data: valueOf(key)}}
				if bytes.Compare(key, want.Behind) > 0 && !yield(row, nil) {
					return
				}
			}
		})
	}
	return parts, nil
}

// halfway returns a stage on which an earlier attempt has finished one file, with half of the rows.
func halfway(t *testing.T, o load.Order) (*stage, load.File) {
	s := newStage(t)
	far := func(ctx context.Context, f *Followed, want Want) ([]iter.Seq2[Row, error], error) {
		parts, err := farRows(ctx, f, want)
		return []iter.Seq2[Row, error]{func(yield func(Row, error) bool) {
			n := 0
			for row, err := range merged(parts) {
				if n++; n > datasetRows/2 || !yield(row, err) {
					return
				}
			}
		}}, err
	}
	o.Spec = order(t, "file://"+t.TempDir(), followed).Spec
	return s, s.expect(MakerOptions{Far: far}, o, keysOf(0, 1)[:datasetRows/2]).Files[0]
}

func TestMakerResumes(t *testing.T) {
	d := writeDataset(t, 2)
	for name, c := range map[string]struct {
		change func(s *stage, o *load.Order, first load.File)
		reused bool
	}{
		"same start":    {func(*stage, *load.Order, load.File) {}, true},
		"later start":   {func(_ *stage, o *load.Order, _ load.File) { o.Started++ }, false},
		"later timetag": {func(_ *stage, o *load.Order, _ load.File) { o.Timetag += 256 }, false},
		"torn notes":    {func(s *stage, _ *load.Order, _ load.File) { s.notes = s.notes[:9] }, false},
		"file lost":     {func(s *stage, _ *load.Order, f load.File) { must(s.t, os.Remove(s.path(f))) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			o := order(t, d.url, nil)
			s, first := halfway(t, o)
			c.change(s, &o, first)
			files := s.expect(MakerOptions{}, o, keysOf(0, 1))
			if slices.Contains(files.Files, first) != c.reused || files.Rows != datasetRows {
				t.Errorf("%+v; reuse of %v should be %t", files, first, c.reused)
			}
		})
	}
}

func TestMakerOfAFollowedLoad(t *testing.T) {
	readable, unreadable := order(t, writeDataset(t, 2).url, followed), order(t, "file://"+t.TempDir(), followed)
	newer := func(key []byte) bool { return bytes.Contains(key, []byte("9name")) } // the last row too
	for _, o := range []load.Order{readable, unreadable} {
		s := newStage(t)
		s.newer = newer
		if files := s.expect(MakerOptions{Far: farRows}, o, slices.DeleteFunc(keysOf(0, 1), newer)); files.Rows != datasetRows {
			t.Errorf("%d rows, want the omitted ones counted too", files.Rows)
		}
	}

	s, _ := halfway(t, unreadable)
	s.expect(MakerOptions{Far: farRows}, unreadable, keysOf(0, 1))

	if _, err := newStage(t).make(MakerOptions{}, unreadable); !errors.Is(err, load.ErrRefused) {
		t.Errorf("without another source: got %v, want a refusal", err)
	}
	broken := func(ctx context.Context, f *Followed, want Want) ([]iter.Seq2[Row, error], error) {
		parts, err := farRows(ctx, f, want)
		return append(parts, func(yield func(Row, error) bool) {
			_ = yield(Row{Key: keys.Encode([]byte("user050"), nil)}, nil) && yield(Row{}, blob.ErrUnavailable)
		}), err
	}
	if _, err := newStage(t).make(MakerOptions{Far: broken}, unreadable); !errors.Is(err, blob.ErrUnavailable) {
		t.Errorf("with a source that breaks off: got %v, want its error", err)
	}
}

// fetches counts the files of a dataset that are opened.
type fetches struct {
	blob.Store
	count *int
}

func (f fetches) Open(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if name != set.ManifestName {
		*f.count++
	}
	return f.Store.Open(ctx, name, offset, length)
}

func TestSiblingsShareOnePass(t *testing.T) {
	const count = 128 // so that some partitions get no row
	d, fetched := writeDataset(t, 2), 0
	opts := MakerOptions{Open: func(ctx context.Context, url string) (blob.Store, error) {
		files, err := openLocal(ctx, url)
		return fetches{files, &fetched}, err
	}}
	var stages []*stage
	var orders []load.Order
	for index := int32(1); index < count; index += 2 {
		o := order(t, d.url, nil)
		o.Partition.Index, o.Partitions, o.Started = index, count, uint64(index)
		stages, orders = append(stages, newStage(t)), append(orders, o)
	}
	ahead := slices.IndexFunc(orders[1:], func(o load.Order) bool { return len(keysOf(o.Partition.Index, count)) > 0 }) + 1
	stages[ahead].expect(opts, orders[ahead], keysOf(orders[ahead].Partition.Index, count))

	first := orders[0]
	first.Siblings = func(yield func(load.Stage, load.Order) bool) {
		for i := 1; i < len(orders) && yield(stages[i], orders[i]); i++ {
		}
	}
	orders[0], fetched = first, 0
	for i, o := range orders {
		want := keysOf(o.Partition.Index, count)
		if files := stages[i].expect(opts, o, want); files.Rows != uint64(len(want)) || len(files.Files) != min(len(want), 1) {
			t.Errorf("partition %d counts %d rows in %d files, want %d rows", o.Partition.Index, files.Rows, len(files.Files), len(want))
		}
	}
	if want := len(d.Partitions[1].Files); fetched != want {
		t.Errorf("%d files were fetched, want %d", fetched, want)
	}
}
