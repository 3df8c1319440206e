package store_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var must = testenv.Must

// newStore returns a store and the folder that it is in.
func newStore(t *testing.T) (*store.Store, string) {
	t.Helper()
	root := filepath.Join(t.TempDir(), "backups")
	files, err := local.Open(root)
	must(t, err)
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	must(t, err)
	return s, root
}

// read fetches a partition and returns all its rows.
func read(t *testing.T, s *store.Store, p *manifest.Partition, opts store.FetchOptions) map[string]mutation.Value {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "fetched")
	must(t, s.Fetch(t.Context(), p.Files, dir, opts))
	open, err := rows.Open(dir)
	must(t, err)
	defer open.Close()
	all := map[string]mutation.Value{}
	for row, err := range open.Rows(t.Context(), rows.Range{AtSeconds: p.Digest.AtSeconds}) {
		must(t, err)
		row.Value.Data = append([]byte(nil), row.Value.Data...)
		all[string(row.Key)] = row.Value
	}
	d, err := open.Digest(t.Context(), p.Digest.AtSeconds)
	must(t, err)
	if d != p.Digest {
		t.Errorf("partition %d: digest %+v, want %+v", p.Index, d, p.Digest)
	}
	return all
}

// losing fails some writes of objects, every other one of them after it was done.
type losing struct {
	blob.Store
	calls atomic.Int64
}

func (l *losing) Create(ctx context.Context, name string, content blob.Content) (blob.Info, error) {
	n := l.calls.Add(1)
	if strings.HasPrefix(name, "objects/") && n%4 == 0 {
		return blob.Info{}, blob.ErrUnavailable
	}
	info, err := l.Store.Create(ctx, name, content)
	if strings.HasPrefix(name, "objects/") && n%4 == 2 {
		return blob.Info{}, blob.ErrUnavailable
	}
	return info, err
}

// What attempts have stored that failed is new, too, and is counted once.
func TestUploadedCountsAllAttempts(t *testing.T) {
	_, root := newStore(t)
	files, err := local.Open(root)
	must(t, err)
	defer files.Close()
	s, err := store.Open(t.Context(), &losing{Store: files})
	must(t, err)
	dir, want := t.TempDir(), int64(0)
	for i := range 9 {
		data := bytes.Repeat([]byte{byte(i)}, manifest.InlineBytes+1+i)
		want += int64(len(data))
		must(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(i, ".sst")), data, 0o600))
	}
	must(t, s.Pin(t.Context(), "p", "a test"))
	w, err := s.Writer(t.Context(), "p")
	must(t, err)
	for attempt := 1; ; attempt++ {
		_, u, err := w.Upload(t.Context(), dir, store.UploadOptions{AtOnce: 1})
		if errors.Is(err, blob.ErrUnavailable) && attempt < 20 {
			continue
		}
		must(t, err)
		if attempt == 1 || u != (store.Uploaded{Bytes: want, NewBytes: want, NewObjects: 9}) {
			t.Errorf("attempt %d: %+v, want 9 new objects with %d bytes", attempt, u, want)
		}
		break
	}
	if _, u, err := w.Upload(t.Context(), dir, store.UploadOptions{}); err != nil || u.NewBytes != 0 {
		t.Errorf("once more: %+v %v", u, err)
	}
}

func TestRoundTrip(t *testing.T) {
	s, _ := newStore(t)
	want := backuptest.Rows(1, 300, 1000)
	m := backuptest.Make(t, s, backuptest.Table{Name: "users", Partitions: 2, Rows: want})
	ids, err := s.Backups(t.Context())
	must(t, err)
	if len(ids) != 1 || ids[0] != m.ID {
		t.Fatalf("backups are %v, want %v", ids, m.ID)
	}
	stored, err := s.Manifest(t.Context(), m.ID)
	must(t, err)
	for _, link := range []bool{false, true} {
		got := map[string]mutation.Value{}
		for i := range stored.Tables[0].Partitions {
			maps.Copy(got, read(t, s, &stored.Tables[0].Partitions[i], store.FetchOptions{Link: link}))
		}
		equal := func(a, b mutation.Value) bool { return a.Timetag == b.Timetag && string(a.Data) == string(b.Data) }
		if !maps.EqualFunc(got, want, equal) {
			t.Errorf("%d rows came back, want the %d that went in", len(got), len(want))
		}
	}
}

// What is there is not stored again, and a file that was hashed is not read again.
func TestUploadAgain(t *testing.T) {
	s, _ := newStore(t)
	dir := filepath.Join(t.TempDir(), "checkpoint")
	backuptest.Checkpoint(t, dir, backuptest.Rows(1, 300, 1000))
	must(t, s.Pin(t.Context(), "job", "test"))
	w, err := s.Writer(t.Context(), "job")
	must(t, err)
	opts := store.UploadOptions{Hashes: new(store.Hashes)}
	first, u, err := w.Upload(t.Context(), dir, opts)
	must(t, err)
	if u.NewObjects != 1 || u.NewBytes < 300_000 {
		t.Errorf("the first upload stored %+v", u)
	}
	for range 2 {
		again, u, err := w.Upload(t.Context(), dir, opts)
		must(t, err)
		if u.NewObjects != 0 || u.NewBytes > 100_000 || len(again) != len(first) {
			t.Errorf("a repeated upload stored %+v", u)
		}
		w, err = s.Writer(t.Context(), "job") // a new one reads the folder anew
		must(t, err)
	}
}

func TestWithoutPin(t *testing.T) {
	s, _ := newStore(t)
	if _, err := s.Writer(t.Context(), "job"); !errors.Is(err, store.ErrNoPin) {
		t.Errorf("a writer without a pin: %v", err)
	}
}

func TestForeignRoot(t *testing.T) {
	_, root := newStore(t)
	files, err := local.Open(root)
	must(t, err)
	other := backuptest.Owner
	other.UUID = "00000000-0000-4000-8000-000000000002"
	if _, err := store.Create(t.Context(), files, other); !errors.Is(err, store.ErrForeign) {
		t.Errorf("another cluster: %v", err)
	}
}

// A damaged object is named, by a copy and by a link.
func TestFetchNamesDamage(t *testing.T) {
	s, root := newStore(t)
	m := backuptest.Make(t, s, backuptest.Table{Name: "users", Partitions: 1, Rows: backuptest.Rows(1, 300, 1000)})
	var object string
	for name := range m.Objects {
		object = name
	}
	path := filepath.Join(root, "objects", object)
	data, err := os.ReadFile(path)
	must(t, err)
	data[len(data)/2] ^= 1
	must(t, os.WriteFile(path, data, 0o644))
	for _, link := range []bool{false, true} {
		err := s.Fetch(t.Context(), m.Tables[0].Partitions[0].Files, t.TempDir(), store.FetchOptions{Link: link})
		if !errors.Is(err, store.ErrDamaged) || !strings.Contains(err.Error(), object) {
			t.Errorf("link %v: %v", link, err)
		}
	}
	must(t, os.Remove(path))
	err = s.Fetch(t.Context(), m.Tables[0].Partitions[0].Files, t.TempDir(), store.FetchOptions{})
	if !errors.Is(err, store.ErrDamaged) || !strings.Contains(err.Error(), object) {
		t.Errorf("removed: %v", err)
	}
}

// With a key neither rows nor their digests' preimages are in the folder, equal content is still stored once, and only who has the key reads.
func TestEncrypted(t *testing.T) {
	plain, root := newStore(t)
	path := testenv.TempFile(t, "key", store.NewKeyText())
	key, err := store.ReadKey(path)
	must(t, err)
	s := plain.WithKey(key)
	secret := []byte("a text that nobody else may read")
	rows := backuptest.Rows(1, 300, 1000)
	for k, v := range rows {
		v.Data = append(secret, v.Data...)
		rows[k] = v
	}
	table := backuptest.Table{Name: "users", Partitions: 2, Rows: rows}
	first := backuptest.Make(t, s, table)
	must(t, filepath.WalkDir(root, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if bytes.Contains(data, secret) {
			t.Errorf("%s tells it", path)
		}
		return err
	}))
	m, err := s.Manifest(t.Context(), first.ID)
	must(t, err)
	for i := range m.Tables[0].Partitions {
		read(t, s, &m.Tables[0].Partitions[i], store.FetchOptions{Link: true})
	}
	problems, err := s.Verify(t.Context(), m, store.VerifyOptions{})
	if err != nil || len(problems) > 0 {
		t.Errorf("verify: %v %v", problems, err)
	}
	without, err := plain.Manifest(t.Context(), first.ID)
	must(t, err)
	if _, err := plain.Verify(t.Context(), without, store.VerifyOptions{}); !errors.Is(err, store.ErrNoKey) {
		t.Errorf("verify without the key: %v", err)
	}
	if err := plain.Fetch(t.Context(), without.Tables[0].Partitions[0].Files, t.TempDir(), store.FetchOptions{}); !errors.Is(err, store.ErrNoKey) {
		t.Errorf("fetch without the key: %v", err)
	}
	if problems, err := plain.Verify(t.Context(), without, store.VerifyOptions{Quick: true}); err != nil || len(problems) > 0 {
		t.Errorf("a quick look without the key: %v %v", problems, err)
	}
	to, _ := newStore(t)
	if _, err := store.Copy(t.Context(), plain, first.ID, to, store.UploadOptions{}); !errors.Is(err, store.ErrNoKey) {
		t.Errorf("copy without the key: %v", err)
	}
	if _, err := store.Copy(t.Context(), s, first.ID, to.WithKey(key), store.UploadOptions{}); err != nil {
		t.Errorf("copy: %v", err)
	}
}
