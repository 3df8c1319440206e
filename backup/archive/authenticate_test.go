package archive

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/seal"
	"github.com/pegasuskv/pegasus/core/stream"
)

// testdata/format5 has an authenticated manifest and two segments. It stands for what users have
// stored: never record it again.
const golden5 = "testdata/format5"

func goldenKey(t *testing.T) *store.Key {
	key, err := store.ReadKey("testdata/format4/newer.key")
	must(t, err)
	return key
}

func recordFormat5(t *testing.T) {
	f := newFixture(t)
	must(t, f.store.Remove(t.Context(), f.base.ID))
	p := &users(f.base).Partitions[0]
	p.Timeline, p.HLCMicros = stream.TimelineID(0xa).String(), uint64(f.base.CutMicros)
	f.store, f.base.Format = f.store.WithKey(goldenKey(t)), f.base.OldestFormat()
	must(t, f.store.Pin(t.Context(), "golden", "a test"))
	must(t, errors.Join(f.store.Commit(t.Context(), "golden", f.base), f.store.Unpin(t.Context(), "golden")))
	d := &disk{f: f, index: 7, term: 1, timelines: stream.NewTimelines(stream.Timeline{ID: 0xa, From: 1})}
	d.write("a", 1, 2).archive(0).write("b", 3, 4).archive(0)
	must(t, os.CopyFS(golden5, os.DirFS(f.dir)))
}

func openCopy(t *testing.T, golden string, key *store.Key) *fixture {
	f := &fixture{t: t, dir: t.TempDir()}
	must(t, os.CopyFS(f.dir, os.DirFS(golden)))
	f.store = backuptest.Open(t, f.dir).WithKey(key)
	ids, err := f.store.Backups(t.Context())
	must(t, err)
	f.base, err = f.store.Manifest(t.Context(), ids[0])
	must(t, err)
	f.files, f.cut = f.store.Files(), hlc.Timestamp(f.base.CutMicros)
	return f
}

func strictKey(t *testing.T) *store.Key {
	key, err := goldenKey(t).RequiringAuthentication()
	must(t, err)
	return key
}

func TestGoldenFormat5(t *testing.T) {
	if _, err := os.Stat(golden5); err != nil && *record {
		recordFormat5(t)
	}
	f := openCopy(t, golden5, strictKey(t))
	if f.base.Format != 5 {
		t.Errorf("format %d", f.base.Format)
	}
	f.wantRows("latest", f.plan(Query{At: Newest, HasKey: f.store.HasKey}), "a1", "a2", "b3", "b4")
	if plan := openCopy(t, golden5, nil).plan(Query{At: Newest}); plan.Refusal != nil || len(plan.Keys) != 1 {
		t.Errorf("a plan without the key: %+v", plan)
	}
}

var macField = regexp.MustCompile(`,"mac":"[0-9a-f]{64}"`)

// forgeries change a JSON object as someone without the key can.
var forgeries = map[string]func(string) string{
	"altered": func(s string) string {
		return strings.NewReplacer(`"replica_count":`, `"replica_count":1`, `"to_micros":1`, `"to_micros":2`).Replace(s)
	},
	"without its MAC": func(s string) string { return macField.ReplaceAllString(s, "") },
	"downgraded":      func(s string) string { return strings.Replace(s, `"format":5`, `"format":4`, 1) },
	"stripped": func(s string) string {
		return strings.Replace(macField.ReplaceAllString(s, ""), `"format":5`, `"format":4`, 1)
	},
}

func TestForgedManifestIsRefused(t *testing.T) {
	check := func(t *testing.T, change func(f *fixture, text string) string) {
		f := openCopy(t, golden5, goldenKey(t))
		file := func() string { return filepath.Join(f.dir, store.ManifestFile(f.base.ID)) }
		data, err := os.ReadFile(file())
		must(t, err)
		data, err = seal.Remove(data)
		must(t, err)
		forged := seal.Add([]byte(change(f, string(data))))
		must(t, os.WriteFile(file(), forged, 0o644))
		if _, err := f.store.Manifest(t.Context(), f.base.ID); !errors.Is(err, manifest.ErrInvalid) {
			t.Errorf("it is read: %v", err)
		}
	}
	for name, forge := range forgeries {
		t.Run(name, func(t *testing.T) { check(t, func(_ *fixture, text string) string { return forge(text) }) })
	}
	t.Run("under another ID", func(t *testing.T) {
		check(t, func(f *fixture, text string) string {
			old := string(f.base.ID)
			f.base.ID = manifest.ID(old[:len(old)-4] + "0000")
			return strings.Replace(text, old, string(f.base.ID), 1)
		})
	})
	t.Run("in another cluster's folder", func(t *testing.T) {
		check(t, func(f *fixture, text string) string {
			root, err := manifest.Encode(&manifest.Root{Format: manifest.Format, ClusterUUID: "other"})
			must(t, err)
			f.put(store.RootFile, string(root))
			other, err := store.Open(t.Context(), f.files)
			must(t, err)
			f.store = other.WithKey(goldenKey(t))
			return text
		})
	})
}

// segmentFiles returns the paths of a folder's segments, oldest first.
func (f *fixture) segmentFiles() []string {
	files, err := filepath.Glob(filepath.Join(f.dir, "archive/1/*/*.log"))
	must(f.t, err)
	return files
}

func (f *fixture) verifyLog() *LogCheck {
	p, err := NewPlanner(f.t.Context(), f.store)
	must(f.t, err)
	check, err := p.VerifyLog(f.t.Context(), BackupOf(f.base, users(f.base)), store.VerifyOptions{})
	must(f.t, err)
	return check
}

func TestForgedSegmentIsRefused(t *testing.T) {
	check := func(t *testing.T, change func(first, second []byte) []byte) {
		f := openCopy(t, golden5, goldenKey(t))
		first, err := os.ReadFile(f.segmentFiles()[0])
		must(t, err)
		second, err := os.ReadFile(f.segmentFiles()[1])
		must(t, errors.Join(err, os.WriteFile(f.segmentFiles()[1], change(first, second), 0o644)))
		if found := f.verifyLog(); len(found.Damage) != 1 || found.Until != f.stamp(2) {
			t.Errorf("the log is intact up to %s: %v", found.Until, found.Damage)
		}
	}
	for name, forge := range forgeries {
		t.Run(name, func(t *testing.T) {
			check(t, func(_, data []byte) []byte {
				end := len(data) - trailerBytes
				start := end - int(binary.BigEndian.Uint32(data[end:]))
				index := []byte(forge(string(data[start:end])))
				return bytes.Join([][]byte{data[:start], index, trailer(index)}, nil)
			})
		})
	}
	t.Run("swapped", func(t *testing.T) { check(t, func(first, _ []byte) []byte { return first }) })
}

// Plain log passes only where authentication is not required, and a merge must not change that.
func TestPlainLogIsNeverAuthenticated(t *testing.T) {
	f := openCopy(t, golden5, nil)
	d := &disk{f: f, index: 11, term: 1, timelines: stream.NewTimelines(stream.Timeline{ID: 0xa, From: 1})}
	for i := range uint64(2 * fewSegments) {
		d.write("forged", 5+i).archive(0)
	}
	for _, stage := range []string{"as written", "merged"} {
		if f.store = f.store.WithKey(strictKey(t)); !errors.Is(f.plan(Query{At: Newest}).Refusal, ErrDamaged) {
			t.Errorf("%s, it passes for authenticated", stage)
		}
		f.store = f.store.WithKey(goldenKey(t))
		must(t, f.plan(Query{At: Newest}).Refusal)
		must(t, os.RemoveAll(filepath.Join(f.dir, "checks")))
		if merged, err := Merge(t.Context(), f.store, 1, f.cut.Time().Add(3*time.Hour)); err != nil || stage != "merged" && merged.Into == 0 {
			t.Fatal(merged, err)
		}
	}
}

func TestCopyIsAuthenticatedOnlyIfItsOriginalIs(t *testing.T) {
	for golden, authentic := range map[string]bool{golden5: true, "testdata/format4/plain": false} {
		from := openCopy(t, golden, goldenKey(t))
		to := newFixture(t).store
		_, err := store.Copy(t.Context(), from.store, from.base.ID, to.WithKey(goldenKey(t)), store.UploadOptions{})
		must(t, err)
		if _, err := to.WithKey(strictKey(t)).Manifest(t.Context(), from.base.ID); (err == nil) != authentic {
			t.Errorf("a copy from %s: %v", golden, err)
		}
	}
}
