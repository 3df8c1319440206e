package sites

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/seed"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Nothing gets to Kafka for longer than the source keeps its log. Out of the log archive the target gets everything all the same, and no seed; where a
// segment is missing there it has a gap, and a seed brings the rest.
//
//suite:norace
func TestALinkCatchesUpOutOfTheArchive(t *testing.T) {
	testenv.Slow(t)
	for name, hole := range map[string]bool{"whole": false, "with a hole": true} {
		t.Run(name, func(t *testing.T) { linkCatchesUp(t, hole) })
	}
}

func linkCatchesUp(t *testing.T, hole bool) {
	a, b := newArchived(t, 2), newSiteOn(t, 2, 4, engine.OSFS, t.TempDir())
	a.linked, a.others = true, []metaapi.Stream{{Name: streamName, Generation: 1, RetainBytes: 1}}
	a.describe(metaapi.TableAvailable)
	a.publish(20 * time.Millisecond)
	f := newFlow(t, a.site, b)
	f.archives = func(s stream.Source) stream.Archive { return a.sink.Past("link", a.wanted, s) }
	equal := func() bool { return a.digest() == b.digest() }
	during(t, func() {
		a.load(0, 1000, func(int) string { return "before" })
		testenv.Await(t, "the first rows", equal)
	}, f.pubs.Run, f.apps.Run)

	before, err := filepath.Glob(filepath.Join(a.folder, "archive", "*", "*", "*.log"))
	must(t, err)
	large := strings.Repeat("x", 6000)
	for i := 500; i < 1500; i += 100 { // a write has no more than 1 MiB
		a.load(i, i+100, func(i int) string { return large[i:] })
	}
	a.load(0, 100, func(int) string { return "" })
	for p := range a.partitions {
		testenv.Await(t, "the log to be let go", func() bool {
			must(t, a.group(p).ReadApplied(func(v replica.View) error { return v.Engine().Flush() }))
			_, err := a.group(p).Entries(f.state(p).Progress.Scanned+1, 0)
			return errors.Is(err, stream.ErrTruncated)
		})
		if s := f.state(p); s.Archived == nil || s.Gap != nil {
			t.Fatalf("partition %d: %+v", p, s)
		}
	}
	if hole {
		after, err := filepath.Glob(filepath.Join(a.folder, "archive", "*", "*", "*.log"))
		must(t, err)
		after = slices.DeleteFunc(after, func(name string) bool { return slices.Contains(before, name) })
		must(t, os.Remove(after[len(after)/3]))
	}
	a.load(2000, 2100, func(int) string { return "after" })

	during(t, func() {
		if !hole {
			testenv.Await(t, "what the log was not kept for", equal)
			return
		}
		gap := func() bool {
			return slices.ContainsFunc([]int32{0, 1}, func(p int32) bool {
				g := f.state(p).Gap
				return g != nil && strings.Contains(g.Reason, stream.ErrMissing.Error())
			})
		}
		testenv.Await(t, "a gap", gap)
		a.load(2100, 2200, func(int) string { return "behind the gap" })
		f.published()
		if equal() {
			t.Error("nothing is missing at the target")
		}
	}, f.pubs.Run, f.apps.Run)
	if hole {
		seedAll(t, a.site, b, func(o *seed.Options) { o.Existing = seed.Replace }) // no seed has begun this link
		during(t, func() { testenv.Await(t, "what came after the seed", equal) }, f.pubs.Run, f.apps.Run)
	}
	for p := range a.partitions {
		if s := f.state(p); !hole && (s.Gap != nil || s.Archived != nil && s.Progress.Scanned >= s.Archived.UpTo) {
			t.Errorf("partition %d: %+v", p, s)
		}
	}
}
