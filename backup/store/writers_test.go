package store_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

func TestGoldenOtherWriters(t *testing.T) {
	s, root := newStore(t)
	standby := writers.Other{}.Next("rome_2", time.Unix(1800000000, 0))
	writer := standby.Next("", time.Unix(1800000060, 0))
	odd := writers.Other{}.Next("../"+strings.Repeat("x", 250), time.Unix(7, 0))
	for _, others := range []map[int32]writers.Other{{1: standby, 2: {}}, {1: writer}, {1: standby, 10: odd}} {
		must(t, s.NoteOtherWriters(t.Context(), others))
	}
	odd.Cluster = "..-" + strings.Repeat("x", 61)
	files, err := filepath.Glob(filepath.Join(root, "writers/*/*"))
	must(t, err)
	for i := range files {
		files[i] = strings.TrimPrefix(files[i], root)
	}
	golden := []string{"/writers/1/1800000000_rome_2_since", "/writers/1/1800000060_rome_2_until", "/writers/10/7_" + odd.Cluster + "_since"}
	if !slices.Equal(files, golden) {
		t.Errorf("the files are %q", files)
	}
	must(t, os.WriteFile(filepath.Join(root, "writers/1/1900000000_rome_2_since.bak"), nil, 0o644))
	for table, want := range map[int32]map[int32]writers.Other{0: {1: writer, 10: odd}, 1: {1: writer}, 2: {}} {
		if got, err := s.OtherWriters(t.Context(), table); err != nil || !maps.Equal(got, want) {
			t.Errorf("table %d: got %v, %v, want %v", table, got, err, want)
		}
	}
}
