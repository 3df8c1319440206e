package saved

import (
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

func TestRowsSurviveAFailedAppendAndATornTail(t *testing.T) {
	s := NewStore(t.TempDir(), func() uint64 { return 1 << 40 }, slog.New(slog.DiscardHandler))
	large := strings.Repeat("\xff\n", 1<<20)
	row := export.Row{Key: keys.Encode([]byte("h"), nil), Value: mutation.Value{ExpireTS: 7, Data: []byte(large)}}
	for _, table := range []int32{1, 11} {
		if err := s.Save(table, []export.Row{row}); err != nil {
			t.Fatal(err)
		}
	}
	files, err := s.List(1)
	if err != nil || len(files) != 1 {
		t.Fatal(files, err)
	}
	if err := s.Save(1, []export.Row{row, {Key: []byte{9}}}); err == nil {
		t.Error("a malformed key is saved")
	}
	f, err := s.Open(1, files[0])
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	n := 0
	for got, err := range Read(io.MultiReader(f, strings.NewReader(`{"hash_k`))) {
		if n++; err != nil || string(got.Value) != large || got.Expires.Unix() != keys.EpochUnixSeconds+7 || got.Removed.IsZero() {
			t.Errorf("%v: %d bytes, expires %s", err, len(got.Value), got.Expires)
		}
	}
	if n != 1 {
		t.Errorf("%d rows", n)
	}
}

func TestDamagedLineIsNamed(t *testing.T) {
	var last error
	for _, err := range Read(strings.NewReader("{}\nx\n{}\n")) {
		last = err
	}
	if last == nil || !strings.Contains(last.Error(), "line 2") {
		t.Error(last)
	}
}

func TestRowsAreNotSavedIntoTheReserve(t *testing.T) {
	rows := []export.Row{{Key: keys.Encode([]byte("h"), nil), Value: mutation.Value{Data: make([]byte, 3<<20)}}}
	free := uint64(spareBytes + 4<<20)
	s := NewStore(t.TempDir(), func() uint64 { return free }, slog.New(slog.DiscardHandler))
	err := s.Save(1, rows)
	if files, _ := s.List(1); !errors.Is(err, ErrNoRoom) || len(files) > 0 {
		t.Errorf("%v, files %v", err, files)
	}
	free += 1 << 10
	if err := s.Save(1, rows); err != nil {
		t.Error(err)
	}
}
