package archive

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// What another stream lacks is read out of an encrypted archive, in order, while its segments are merged; one that is missing is missed.
func TestPast(t *testing.T) {
	f := newFixture(t)
	secret := testenv.TempFile(t, "key", store.NewKeyText())
	key, err := store.ReadKey(secret)
	must(t, err)
	f.store = f.store.WithKey(key)
	f.segment(f.record(8, 9), f.record(9, 11))
	f.segment(f.record(7, 8), f.record(8, 9)) // sent twice
	f.segment(f.record(11, 12))
	f.segment(f.record(12, 13), f.record(13, 14))
	f.segment(f.record(14, 15))

	a := New(Options{Key: key, Open: func(context.Context, string) (blob.Store, error) { return local.Open(f.dir) }})
	config := []byte(`{"to":"here"}`)
	past := a.Past("link", stream.Wanted{Name: "archive/here", Config: config}, stream.Source{Cluster: 1, Table: 1, Partitions: 1})
	at := func(index uint64) stream.Position { return stream.Position{Generation: 5, Epoch: 1, Index: index} }
	read := func(after, upTo uint64, during func()) (got []uint64, err error) {
		err = past.Read(t.Context(), at(after), at(upTo), f.stamp(after+1), func(records []stream.Record) error {
			for i := range records {
				if index := records[i].Index; index > after && !slices.Contains(got, index) {
					got = append(got, index)
				}
			}
			if during != nil {
				during()
				during = nil
			}
			return nil
		})
		return got, err
	}
	merged := func() {
		small, err := listFolder(t.Context(), f.files, tableFolder(1))
		must(t, err)
		_, err = merge(t.Context(), f.store, 1, small[1:])
		must(t, err)
	}
	if got, err := read(8, 15, merged); err != nil || !slices.Equal(got, []uint64{9, 11, 12, 13, 14, 15}) {
		t.Errorf("%v, %v", got, err)
	}
	if got, err := read(15, 15, nil); err != nil || len(got) > 0 {
		t.Errorf("behind all: %v, %v", got, err)
	}
	if _, err := read(11, 16, nil); !errors.Is(err, stream.ErrMissing) {
		t.Errorf("what is not there yet: %v", err)
	}
	if len(a.tables) != 1 || a.tables[tableKey{1, string(config)}].reading != nil {
		t.Error("indexes are kept that nobody reads")
	}

	must(t, os.RemoveAll(filepath.Join(f.dir, Folder)))
	f.segment(f.record(7, 8), f.record(8, 9))
	f.segment(f.record(11, 12))
	if _, err := read(7, 12, nil); !errors.Is(err, stream.ErrMissing) {
		t.Errorf("a hole: %v", err)
	}
}

// Earlier releases recorded no identity. Their archives are read before this release has written to them.
func TestPastOfAnOlderArchive(t *testing.T) {
	f := newFixture(t)
	f.segment(f.record(7, 8), f.record(8, 9))
	config, err := json.Marshal(Config{Owner: backuptest.Owner})
	must(t, err)
	a := New(Options{Open: f.open, Identity: func(int32, string) string { return UsedFolder }})
	past := a.Past("link", stream.Wanted{Config: config}, stream.Source{Cluster: 1, Table: 1, Partitions: 1})
	read := 0
	must(t, past.Read(t.Context(), stream.Position{Epoch: 1, Index: 7}, stream.Position{Epoch: 1, Index: 9}, f.stamp(8),
		func(records []stream.Record) error {
			read += len(records)
			return nil
		}))
	if read != 2 {
		t.Errorf("read %d records, want 2", read)
	}
}
