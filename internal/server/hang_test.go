package server

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestDiskThatHangs(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		home, other time.Duration // of a probe
		commit      int           // steps, from the tenth, at which a write of the log has taken an hour
		want        []string
		exits       bool
	}{
		"fast":            {},
		"busy":            {home: s, other: s},
		"paused process":  {commit: 1},
		"one slow commit": {commit: 5, want: []string{"/home true", " false"}},
		"slow":            {home: 3 * s, other: 3 * s, want: []string{"/home true"}},
		"very slow":       {other: hangLimit - s, want: []string{"/other false"}},
		"hung":            {other: hangLimit + s, want: []string{"/other false"}, exits: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 3*hangLimit)
			defer cancel()
			var reports []string
			disk := func(dir string, takes time.Duration) *watchedDisk {
				return &watchedDisk{dir: dir, probe: func() { time.Sleep(takes) }, close: func() {}}
			}
			w := diskWatch{
				disks: []*watchedDisk{disk("/home", c.home), disk("/other", c.other)}, limit: s,
				report: func(dir string, holdsLog bool) { reports = append(reports, fmt.Sprint(dir, " ", holdsLog)) },
				committing: func() time.Duration {
					if step := len(reports) - 10; step >= 0 && step < c.commit {
						return time.Hour
					}
					return 0
				},
			}
			err := w.run(ctx)
			if got := slices.Compact(reports)[1:]; (err != nil) != c.exits || !slices.Equal(got, c.want) {
				t.Errorf("%s: reported %q, want %q; error %v", name, got, c.want, err)
			}
			time.Sleep(2 * hangLimit) // for the last probe
		})
	}
}

func TestDiskProbeLeavesNoFile(t *testing.T) {
	p := probeFile{dir: t.TempDir()}
	defer p.close()
	p.write()
	if names, err := os.ReadDir(p.dir); err != nil || len(names) > 0 || p.f == nil {
		t.Errorf("files %v, error %v, written %v", names, err, p.f != nil)
	}
}
