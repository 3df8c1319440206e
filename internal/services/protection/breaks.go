package protection

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	// A gap shows in a folder some time after its archive has stopped or restarted. For alertFor from then,
	// the folder is read every alertEvery. Otherwise only a lost file can be news, and a reading lists
	// every object.
	alertEvery, alertFor = 5 * time.Second, 90 * time.Second
	quietEvery           = 5 * time.Minute
	// streamsEvery is the pause between two looks at the states of the archives.
	streamsEvery = 2 * time.Second
)

// Broken returns the tables whose log runs in a folder, and leads to their current state from no backup
// there. at is when that reading began. It reads nothing: it has the result of the last status, or of
// WatchLogs.
func (m *Monitor) Broken(url string) (tables []int32, at time.Time) {
	if last := m.broken.Load(); last != nil {
		return (*last)[url].tables, (*last)[url].at
	}
	return nil, at
}

// Interrupted returns those of the tables of Broken that have had a backup in the folder.
func (m *Monitor) Interrupted(url string) []int32 {
	if last := m.broken.Load(); last != nil {
		return (*last)[url].interrupted
	}
	return nil
}

type brokenLogs struct {
	tables, interrupted []int32
	at                  time.Time
}

// brokenLogs finds, by folder, the tables that a new backup would make restorable. One would not help
// a folder that is away or replaced, an archive that has yet to catch up, or a node without a key.
func (f *facts) brokenLogs() *map[string]brokenLogs {
	all := map[string]brokenLogs{}
	for i := range f.folders {
		d := &f.folders[i]
		if d.State != admin.FolderOK || d.replaced() {
			continue
		}
		for _, t := range f.tables {
			if out := f.archiveIn(d, t.ID); out == nil || out.State != admin.LinkRunning {
				continue
			}
			if state := f.recoverableIn(d, t.ID).State; state == admin.RecoverableNeedsBackup || state == admin.RecoverableDamaged {
				b := all[d.URL]
				b.tables, b.at = append(b.tables, t.ID), d.Checked
				if len(d.byID[t.ID]) > 0 || d.backups == 0 && d.written.After(t.Created) {
					b.interrupted = append(b.interrupted, t.ID)
				}
				all[d.URL] = b
			}
		}
	}
	return &all
}

// WatchLogs keeps Broken current while wanted returns true, until ctx ends. It goes on until the last archive has ended, so
// that a reading notes where its log ends.
func (m *Monitor) WatchLogs(ctx context.Context, wanted func() bool) {
	var w logWatch
	for retry.Sleep(ctx, streamsEvery) == nil {
		if _, leads := m.opts.Notes.FolderNotes(); !leads || !wanted() && w.idle(time.Now()) {
			w = logWatch{looked: leads}
			m.broken.Store(nil)
			continue
		}
		c := m.opts.Control()
		if streams, err := c.Streams(ctx); err != nil || !w.due(streams, time.Now()) {
			continue
		}
		f, err := m.describe(ctx, c)
		if err != nil {
			continue
		}
		f.folders = m.readFolders(ctx, f)
		f.now = time.Now().UTC()
		m.broken.Store(f.brokenLogs())
		if !slices.ContainsFunc(f.folders, func(d folder) bool { return d.State == admin.FolderReading }) {
			w.read = f.now
		}
	}
}

// logWatch decides when WatchLogs reads the folders.
type logWatch struct {
	looked        bool
	archives      int      // that had a table at the last look
	running       []string // those of them that ran
	changed, read time.Time
	ended         time.Time // when one of them last ended
	unsteady      time.Time // since when they have changed without a pause of quietEvery
}

// idle reports whether no archive was left at the last look, and the folders have been read since.
func (w *logWatch) idle(now time.Time) bool {
	return w.looked && w.archives == 0 && now.Sub(w.ended) >= alertFor
}

func (w *logWatch) due(streams []admin.Stream, now time.Time) bool {
	var running []string
	archives := 0
	for i := range streams {
		s := &streams[i]
		if _, is := archiveFolder(s); !is || s.Out.State == admin.StreamNoTable {
			continue
		}
		archives++
		if s.Out.State == admin.LinkRunning {
			running = append(running, fmt.Sprint(s.TableID, s.Name, s.Out.Generation))
		}
	}
	if archives < w.archives {
		w.ended = now
	}
	w.looked, w.archives = true, archives
	if !slices.Equal(running, w.running) {
		if now.Sub(w.changed) >= quietEvery {
			w.unsteady = now
		}
		w.running = running
		w.changed = now
		w.read = cmp.Or(w.read, now)
	}
	every := quietEvery
	if now.Sub(w.changed) < alertFor {
		every = min(max(alertEvery, (now.Sub(w.unsteady)-alertFor)/4), quietEvery) // backoff while an archive flaps
	}
	if len(running) == 0 {
		return now.Sub(w.ended) < alertFor && now.Sub(w.read) >= alertEvery
	}
	return now.Sub(w.read) >= every
}
