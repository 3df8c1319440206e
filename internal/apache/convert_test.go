package apache

import (
	"context"
	"crypto/md5"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/bits"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var must = testenv.Must

func open(t *testing.T, dir string) blob.Store {
	t.Helper()
	s, err := local.Open(dir)
	must(t, err)
	return s
}

func find(t *testing.T, dir string) *Table {
	t.Helper()
	table, err := Find(t.Context(), open(t, dir), "")
	must(t, err)
	return table
}

func names(t *testing.T, store blob.Store, folder string) (names []string) {
	t.Helper()
	for info, err := range store.List(t.Context(), folder) {
		must(t, err)
		names = append(names, info.Name)
	}
	return names
}

// convert also checks that the scratch folder is left empty.
func convert(t *testing.T, table *Table, to blob.Store, opts set.Options) (*set.Manifest, Summary, error) {
	t.Helper()
	opts.Table = set.Table{Name: "users", PartitionCount: table.Partitions}
	opts.Scratch = t.TempDir()
	m, summary, err := table.Convert(t.Context(), to, opts, func(int64) {}, func(build.Row) {})
	if left, _ := os.ReadDir(opts.Scratch); len(left) > 0 {
		t.Errorf("left in the scratch folder: %v", left)
	}
	return m, summary, err
}

var errStopped = errors.New("the storage has stopped")

// stopping fails one change. If killed, it also fails all later ones, as if the process had ended.
type stopping struct {
	blob.Store
	changes atomic.Int64 // that succeed
	killed  bool
}

func stopAfter(store blob.Store, changes int64, killed bool) *stopping {
	s := &stopping{Store: store, killed: killed}
	s.changes.Store(changes)
	return s
}

func (s *stopping) fails() bool {
	left := s.changes.Add(-1)
	return left == -1 || left < 0 && s.killed
}

func (s *stopping) Create(ctx context.Context, name string, content blob.Content) (blob.Info, error) {
	if s.fails() {
		return blob.Info{}, errStopped
	}
	return s.Store.Create(ctx, name, content)
}

func (s *stopping) Remove(ctx context.Context, name string) error {
	if s.fails() {
		return errStopped
	}
	return s.Store.Remove(ctx, name)
}

// Each row has a table of its own, so the conversion stops before and after tables, checkpoints and their removals.
func TestConversionResumes(t *testing.T) {
	table := find(t, splits(t, "users_3"))
	opts := set.Options{TableBytes: 1}
	want, whole, err := convert(t, table, open(t, t.TempDir()), opts)
	must(t, err)
	for _, killed := range []bool{false, true} {
		var mostResumed int64
		for changes := int64(0); changes < 105; changes += 13 {
			to := open(t, t.TempDir())
			if _, _, err := convert(t, table, stopAfter(to, changes, killed), opts); !errors.Is(err, errStopped) {
				t.Fatalf("after %d changes: %v", changes, err)
			}
			if _, err := set.Read(t.Context(), to); !errors.Is(err, fs.ErrNotExist) {
				t.Fatalf("after %d changes there is a dataset: %v", changes, err)
			}
			got, summary, err := convert(t, table, to, opts)
			if err != nil || got.ContentDigest != want.ContentDigest || got.Rows != want.Rows || summary.LeftOut != whole.LeftOut {
				t.Fatalf("after %d changes, killed %v: %+v, %+v, %v", changes, killed, got, summary, err)
			}
			must(t, set.Verify(t.Context(), to, got, set.VerifyOptions{}))
			if files := names(t, to, ""); len(files) != got.Files()+1 {
				t.Errorf("after %d changes the folder has more than the dataset: %v", changes, files)
			}
			mostResumed = max(mostResumed, summary.Resumed)
		}
		if mostResumed < 30 {
			t.Errorf("killed %v: at most %d of 40 rows were kept", killed, mostResumed)
		}
	}
}

func TestResumeTakesNoRowsOfOtherInput(t *testing.T) {
	first := find(t, splits(t, "plain_1"))
	other := find(t, splits(t, "emptied_2")) // of as many partitions, without rows
	interrupted := func(killed bool) (string, blob.Store) {
		dir := t.TempDir()
		if _, _, err := convert(t, first, stopAfter(open(t, dir), 30, killed), set.Options{TableBytes: 1}); err == nil {
			t.Fatal("the conversion was not interrupted")
		}
		return dir, open(t, dir)
	}

	_, to := interrupted(true)
	if _, _, err := convert(t, other, to, set.Options{}); !errors.Is(err, fs.ErrExist) {
		t.Errorf("a folder whose build may be running: %v", err)
	}
	if m, _, err := convert(t, other, to, set.Options{Replace: true}); err != nil || m.Rows != 0 || len(names(t, to, "")) != 1 {
		t.Errorf("replaced: %+v, %v, %v", m, err, names(t, to, ""))
	}

	_, to = interrupted(false)
	rows := other.Rows(t.Context(), t.TempDir(), nil)
	defer rows.Close()
	_, err := build.Build(t.Context(), rows, to, build.Options{Set: set.Options{Table: set.Table{Name: "users", PartitionCount: 2}}})
	if err != nil || len(names(t, to, "")) != 1 {
		t.Errorf("a folder whose build has failed: %v, %v", err, names(t, to, ""))
	}

	for _, folder := range []string{"data", "set-checkpoints"} {
		dir, to := interrupted(false)
		testenv.WriteFile(t, filepath.Join(dir, names(t, to, folder)[0]), "damaged")
		m, _, err := convert(t, first, to, set.Options{})
		if err != nil || m.Rows != 60 {
			t.Fatalf("a damaged file in %s: %+v, %v", folder, m, err)
		}
		must(t, set.Verify(t.Context(), to, m, set.VerifyOptions{}))
	}
}

// loadFolder writes a bulk-load folder with one row in each of the first three of four partitions.
func loadFolder(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	load := &Load{TableID: 7, Name: "users", Partitions: 4, To: open(t, dir), Folder: "users", TableBytes: 1 << 20}
	for index := range load.Partitions {
		p := load.Partition(index)
		for i := 0; index < 3; i++ {
			if key := keys.Encode(fmt.Append(nil, i), nil); keys.PartitionOf(keys.RouteHash(key), 4) == index {
				must(t, p.Add(t.Context(), key, 0, []byte("value")))
				break
			}
		}
		must(t, p.Close(t.Context()))
	}
	must(t, load.Commit(t.Context()))
	return filepath.Join(dir, "users")
}

func TestEveryDamagedFileIsNamed(t *testing.T) {
	damages := map[string]func(path, content string){
		"missing":   func(path, _ string) { must(t, os.Remove(path)) },
		"truncated": func(path, content string) { testenv.WriteFile(t, path, content[:len(content)/2]) },
		"changed":   func(path, content string) { testenv.WriteFile(t, path, "\x01"+content[1:len(content)-1]+"\x01") },
	}
	for _, folder := range []string{splits(t, "plain_1"), loadFolder(t)} {
		for _, name := range names(t, open(t, folder), "") {
			path := filepath.Join(folder, name)
			content := testenv.ReadFile(t, path)
			for kind, damage := range damages {
				damage(path, content)
				to := open(t, t.TempDir())
				table, err := Find(t.Context(), open(t, folder), "")
				if err == nil {
					err = table.CheckFiles(t.Context())
				}
				if err == nil {
					_, _, err = convert(t, table, to, set.Options{})
				}
				want := name
				if kind == "truncated" && strings.HasSuffix(name, "current_checkpoint") {
					want = filepath.Dir(name) + "/" + content[:len(content)/2] // the folder that it now names
				}
				if !errors.Is(err, ErrBackup) || !strings.Contains(err.Error(), want) {
					t.Errorf("%s is %s: %v", name, kind, err)
				}
				if _, err := set.Read(t.Context(), to); !errors.Is(err, fs.ErrNotExist) {
					t.Errorf("%s is %s, and there is a dataset: %v", name, kind, err)
				}
				testenv.WriteFile(t, path, content)
			}
		}
	}
}

func TestVersionZeroIsDoubtedForTaggedValues(t *testing.T) {
	table := find(t, loadFolder(t))
	for version, wantBytes := range []uint64{3 * 14, 3 * 6} {
		table.DataVersion = version
		m, summary, err := convert(t, table, open(t, t.TempDir()), set.Options{})
		if err != nil || m.Rows != 3 || m.Bytes != wantBytes || summary.Tagged != (version == 0) {
			t.Errorf("version %d: %+v, %+v, %v", version, m, summary, err)
		}
	}
}

// appendEdit adds a record to the MANIFEST of each partition, and corrects its listing.
func appendEdit(t *testing.T, folder, edit string) {
	t.Helper()
	manifests, err := filepath.Glob(filepath.Join(folder, "*", "*", "MANIFEST-*"))
	must(t, err)
	record := "\x01" + edit
	header := binary.LittleEndian.AppendUint32(nil, bits.RotateLeft32(crc32.Checksum([]byte(record), crc32.MakeTable(crc32.Castagnoli)), 17)+0xa282ead8)
	header = binary.LittleEndian.AppendUint16(header, uint16(len(edit)))
	for _, path := range manifests {
		content := testenv.ReadFile(t, path) + string(header) + record
		testenv.WriteFile(t, path, content)
		listingPath := filepath.Join(filepath.Dir(path), "backup_metadata")
		var listed listing
		must(t, json.Unmarshal([]byte(testenv.ReadFile(t, listingPath)), &listed))
		for i, f := range listed.Files {
			if f.Name == filepath.Base(path) {
				listed.Files[i] = file{f.Name, int64(len(content)), fmt.Sprintf("%x", md5.Sum([]byte(content)))}
			}
		}
		text, err := json.Marshal(listed)
		must(t, err)
		testenv.WriteFile(t, listingPath, string(text))
	}
}

func TestManifestOfRelease20(t *testing.T) {
	const dataVersion, compactedAt, oldestLog = "\xcc\x01\x01", "\xcd\x01\x00", "\x0b\x05"
	want, _, err := convert(t, find(t, splits(t, "plain_1")), open(t, t.TempDir()), set.Options{})
	must(t, err)
	// RocksDB would read the decree, which follows a sequence number, as the tag of another field.
	for _, decree := range []string{"\x02", "\x06", "\x67", "\xc8\x01", "\x80\x80\x04"} {
		folder := splits(t, "plain_1")
		appendEdit(t, folder, "\x0a\x7e"+decree+dataVersion+compactedAt+oldestLog)
		if got, _, err := convert(t, find(t, folder), open(t, t.TempDir()), set.Options{}); err != nil || got.ContentDigest != want.ContentDigest {
			t.Errorf("decree %x: %+v, %v", decree, got, err)
		}
	}
	folder := splits(t, "plain_1")
	appendEdit(t, folder, compactedAt)
	if _, _, err := convert(t, find(t, folder), open(t, t.TempDir()), set.Options{}); err == nil || !strings.Contains(err.Error(), "unknown field 205") {
		t.Errorf("without the data version that release 2.0 always writes: %v", err)
	}
}
