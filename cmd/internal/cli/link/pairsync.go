package link

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/progress"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// troublePolls times App.Poll is how long a problem may last before it ends the wait for an initial sync. Some
// are normal until each cluster has read the other's catalog.
const troublePolls = 20

// followSync waits until a pair protects all its tables.
func followSync(ctx context.Context, a *app.App, ends []*pairEnd) error {
	var bar *progress.Bar
	shown := 0
	fine := time.Now()
	sizes := map[string]uint64{}
	err := a.Await(ctx, a.Poll/2, 0, func() (string, error) {
		s := syncState{pending: "the state of the pair is unknown"}
		if err := refreshPair(ctx, ends); err != nil {
			s.troubles = []string{err.Error()}
		} else if s = syncOf(ends[0], ends[1]); s.pending == "" {
			return "", nil
		}
		s.addFinished(sizes)
		if bar == nil && s.total > 0 && app.IsTerminal(a.Stderr) {
			bar = progress.Describing(render.Raw(a.Stderr))
		}
		percent := max(shown, int(99*s.share())) // a full bar vanishes
		bar.Add(int64(percent - shown))
		bar.Describe(s.String())
		if percent > shown || len(s.troubles) == 0 { // among many tables, some are always just starting
			shown, fine = percent, time.Now()
		} else if time.Since(fine) > troublePolls*a.Poll {
			return "", app.WithCode(app.ExitUnhealthy, fmt.Errorf("the pair is applied and keeps trying, but needs attention:\n%s", strings.Join(s.troubles, "\n")))
		}
		return strings.Join(append([]string{s.pending + ": the pair continues, see pegasus site status"}, s.troubles...), "\n"), nil
	})
	bar.Done()
	if err != nil {
		return err
	}
	if p := ends[0].pair; len(ends[0].fenced()) > 0 {
		fmt.Fprintf(a.Stderr, "cluster %s has failed over from %s: next, run pegasus site failback\n", p.Site, p.Remote)
	} else {
		fmt.Fprintf(a.Stderr, "pair %s protects %s, and those that you create at %s\n", p.Name, units.Plural(len(p.Tables), "table"), p.Owner)
	}
	return nil
}

// syncState is the progress of a pair's initial sync.
type syncState struct {
	done, total float64 // tables, of which each counts by its partitions
	pending     string  // "" = there is nothing to wait for
	troubles    []string
	bytes       admin.SyncProgress // of the tables that are being copied
	waiting     int                // tables that are neither finished nor among those
	sizes       map[string]uint64  // by link; 0 = finished
}

// addFinished counts the bytes of finished tables, whose links no longer report a size. seen keeps the last sizes.
func (s *syncState) addFinished(seen map[string]uint64) {
	for link, size := range s.sizes {
		if size > 0 {
			seen[link] = size
		} else if s.bytes.TotalBytes > 0 {
			s.bytes = s.bytes.Plus(admin.SyncProgress{Bytes: seen[link], TotalBytes: seen[link]})
		}
	}
}

// share is between 0 and 1. It goes by bytes once no table waits.
func (s *syncState) share() float64 {
	if s.bytes.TotalBytes == 0 {
		return s.done / max(s.total, 1)
	}
	return s.bytes.Share() * (1 - float64(s.waiting)/s.total)
}

func (s *syncState) String() string {
	switch {
	case s.bytes.TotalBytes == 0:
		return s.pending
	case s.waiting > 0:
		return fmt.Sprintf("%s; then %s", s.bytes, units.Plural(s.waiting, "more table"))
	}
	return s.bytes.String()
}

func syncOf(owner, standby *pairEnd) (s syncState) {
	s.troubles = slices.Compact(slices.Sorted(slices.Values(slices.Concat(owner.pair.Troubles(), standby.pair.Troubles()))))
	if len(owner.fenced()) > 0 { // the rows follow with the failback
		s.pending = standby.lagsBehind(owner)
		return s
	}
	copies, left := byName(standby.links), max(len(owner.pair.Unprotected()), len(standby.pair.Unprotected()))
	sources := byName(owner.links)
	var stuck linkverdict.Digest
	s.sizes = map[string]uint64{}
	for _, t := range owner.pair.Tables {
		out, k := cmp.Or(sources[t.Link].Out, &admin.LinkSide{State: admin.LinkUnreported}), copies[t.Link]
		if out.Worst != nil && out.Worst.State == stream.StateFailing {
			stuck.Add(t.Link, "cluster "+owner.pair.Site+" cannot publish: "+out.Worst.Why)
		} else if t.Unprotected == "" && needsAttention(out) {
			stuck.Add(t.Link, "the link is "+out.State+": see pegasus link status at "+owner.pair.Site)
		}
		s.total++
		if k.In == nil || k.In.Sync.TotalBytes == 0 && k.In.State != admin.LinkRunning {
			s.waiting++
		} else {
			s.sizes[t.Link] = k.In.Sync.TotalBytes
		}
		if k.In == nil {
			continue
		}
		s.done += max(k.In.Sync.Share(), float64(k.In.States[admin.LinkRunning])/float64(max(k.In.Partitions, 1)))
		s.bytes = s.bytes.Plus(k.In.Sync)
		if w := k.In.Worst; t.Unprotected != "" && w != nil && (k.Paused != "" || w.SyncFailure() != "") {
			stuck.Add(k.Name, "its initial sync fails or is paused: see pegasus link status at "+standby.pair.Site)
		} else if t.Unprotected == "" && needsAttention(k.In) {
			stuck.Add(k.Name, "the link is "+k.In.State+": see pegasus link status at "+standby.pair.Site)
		}
		// A copy runs as soon as it is synced, although its source may never have published.
		if t.Unprotected == "" && (k.In.State != admin.LinkRunning || out.State != admin.LinkRunning) {
			left++
		}
	}
	s.troubles = append(s.troubles, stuck.Lines()...)
	if left > 0 {
		s.pending = "waiting for the copies of " + units.Plural(left, "table")
	} else if !owner.pair.InStep || !standby.pair.InStep {
		s.pending = "the catalogs are not equal yet"
	}
	return s
}

// needsAttention reports whether one side of a link will not start to run by itself.
func needsAttention(s *admin.LinkSide) bool {
	return !linkverdict.StateOf(s.State).Expected || s.State == admin.LinkPaused || s.Worst != nil && s.Worst.SyncFailure() != ""
}
