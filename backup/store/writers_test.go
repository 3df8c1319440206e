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
	for _, live := range []map[int32]writers.Live{{1: {Other: standby}, 2: {}}, {1: {Other: writer}}, {1: {Other: standby}, 10: {Other: odd}}} {
		_, err := s.NoteWriters(t.Context(), live, time.Now())
		must(t, err)
	}
	for i, live := range []writers.Live{{Silent: "oslo"}, {}, {Silent: "oslo"}, {KnownSince: time.Unix(1, 0)}} {
		_, err := s.NoteWriters(t.Context(), map[int32]writers.Live{3: live}, time.Unix(int64(10+i), 0))
		must(t, err)
	}
	odd.Cluster = "..-" + strings.Repeat("x", 61)
	files, err := filepath.Glob(filepath.Join(root, "writers/*/*"))
	must(t, err)
	for i := range files {
		files[i] = strings.TrimPrefix(files[i], root)
	}
	golden := []string{"/writers/1/1800000000_rome_2_since", "/writers/1/1800000060_rome_2_until", "/writers/10/7_" + odd.Cluster + "_since"}
	golden = append(golden, "/writers/3/10_oslo_silent", "/writers/3/11_oslo_unanswered", "/writers/3/12_oslo_silent", "/writers/3/13_oslo_answers")
	if !slices.Equal(files, golden) {
		t.Errorf("the files are %q", files)
	}
	must(t, os.WriteFile(filepath.Join(root, "writers/1/1900000000_rome_2_since.bak"), nil, 0o644))
	for _, name := range []string{"1800000100_oslo_silent", "1800000200_oslo_answers", "1800000300_oslo_silent"} {
		must(t, os.WriteFile(filepath.Join(root, "writers/1", name), nil, 0o644))
	}
	first := writers.Notes{Other: writer, Silence: writers.Other{}.Next("oslo", time.Unix(1800000300, 0))}
	ended := func(at int64) writers.Other { return writers.Other{Cluster: "oslo", Until: time.Unix(at, 0).UTC()} }
	third := writers.Notes{Silence: ended(13), Unanswered: ended(11)}
	for table, want := range map[int32]map[int32]writers.Notes{0: {1: first, 3: third, 10: {Other: odd}}, 1: {1: first}, 2: {}} {
		if got, err := s.Writers(t.Context(), table); err != nil || !maps.Equal(got, want) {
			t.Errorf("table %d: got %v, %v, want %v", table, got, err, want)
		}
	}
}
