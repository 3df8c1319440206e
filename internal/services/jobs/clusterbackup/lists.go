package clusterbackup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	// recheckEvery is how often a folder's current list is read back, and its lock extended.
	recheckEvery = 10 * time.Second
	// putWithin bounds one attempt to store a list, and putAgain is the pause after a failure.
	putWithin, putAgain = time.Minute, 2 * time.Second
	// maxUnstored bounds the lists that wait for a folder. The cuts of older ones become unusable.
	maxUnstored = 256
	// troubleAfter is how long cuts or lists may fail before that is reported. Restores look back as far.
	troubleAfter = archive.MostBehind
)

// Lists has the tables of each archive folder cut together, and stores the lists that those cuts name
// (W1). All exported fields are required. It is safe for concurrent use.
type Lists struct {
	// Tables is empty on members that do not lead, and before cluster version 3.
	Tables func() []*metaapi.Table
	// ClusterCreated returns when the control plane was created, in seconds since 1970.
	ClusterCreated func() (int64, error)
	// Reopen opens a folder that must exist.
	Reopen func(ctx context.Context, url string) (blob.Store, error)

	mu      sync.Mutex       // guards what follows, and the folders
	tables  []*metaapi.Table // that groups were made of
	created int64
	groups  []checkpoint.Group
	folders map[string]*folder // by URL
}

// folder is one that tables are archived to, with cuts.
type folder struct {
	identity string // "" until an archive has written there
	lock     store.LockPeriod
	label    string   // of the current list
	lists    [][]byte // those that are still to be stored, and then the current one

	busy     bool
	putDue   time.Time
	cutAt    time.Time // of the last valid cut, or when the folder was first seen
	cutErr   error
	putErr   error
	putSince time.Time // when putErr began
}

// Groups is checkpoint.RegularOptions.Groups. A cut is in every archive of its tables, so folders that
// share a table form one group, and all get its list.
func (l *Lists) Groups() []checkpoint.Group {
	l.mu.Lock()
	defer l.mu.Unlock()
	tables := l.Tables()
	if slices.Equal(tables, l.tables) {
		return l.groups
	}
	if len(l.tables) == 0 { // this member has begun to lead
		var err error
		if l.created, err = l.ClusterCreated(); err != nil {
			return nil
		}
	}
	known := l.folders
	l.tables = tables
	l.groups = nil
	l.folders = map[string]*folder{}
	for _, urls := range sharingFolders(tables) {
		g, list := l.groupOf(urls)
		data, err := manifest.Encode(list)
		g.Label = store.TableListSum(data)
		if err == nil {
			g.Done = func(err error) { l.noteCut(g.Label, err) }
			l.groups = append(l.groups, g)
		}
		for _, url := range urls {
			f := known[url]
			if f == nil {
				f = &folder{cutAt: time.Now()}
			}
			l.folders[url] = f
			if err != nil {
				f.cutErr = err
			} else {
				f.update(url, tables, data)
			}
		}
	}
	return l.groups
}

// cutsOf returns the folders that a table is archived to and the interval of its cuts, unless those are
// too rare to be made together with other tables'.
func cutsOf(t *metaapi.Table) (urls []string, every time.Duration) {
	for i := range t.Streams {
		s := &t.Streams[i]
		if url, is := strings.CutPrefix(s.Name, archive.StreamPrefix); is {
			urls = append(urls, url)
			if archive.CutsWithCluster(s.CutEveryMS) {
				every = max(every, time.Duration(s.CutEveryMS)*time.Millisecond)
			}
		}
	}
	if every == 0 {
		return nil, 0
	}
	return urls, every
}

// sharingFolders divides the folders into sets that have no table in common.
func sharingFolders(tables []*metaapi.Table) (sets [][]string) {
	for _, t := range tables {
		urls, _ := cutsOf(t)
		if urls == nil {
			continue
		}
		merged := slices.Clone(urls)
		sets = slices.DeleteFunc(sets, func(set []string) bool {
			shares := slices.ContainsFunc(urls, func(url string) bool { return slices.Contains(set, url) })
			if shares {
				merged = append(merged, set...)
			}
			return shares
		})
		slices.Sort(merged)
		sets = append(sets, slices.Compact(merged))
	}
	return sets
}

// groupOf returns the tables of some folders, without a label. The caller holds mu.
func (l *Lists) groupOf(urls []string) (g checkpoint.Group, _ *manifest.TableList) {
	list := &manifest.TableList{Format: manifest.Format}
	for _, t := range l.tables {
		own, every := cutsOf(t)
		if own == nil || !slices.Contains(urls, own[0]) {
			list.Others = append(list.Others, t.Name)
			continue
		}
		list.Tables = append(list.Tables, manifest.ListedTable{
			ID: t.ID, Name: t.Name, CreatedUnix: archive.LiveIncarnation(l.created, t.CreateUnix).Created,
			ReplicaCount: t.ReplicaCount, Envs: t.Envs,
		})
		g.Tables, g.Every = append(g.Tables, t.ID), max(g.Every, every)
	}
	return g, list
}

// update gives the folder at a URL its current list.
func (f *folder) update(url string, tables []*metaapi.Table, list []byte) {
	label := store.TableListSum(list)
	identity := ""
	lock := store.LockPeriod(0)
	for _, t := range tables {
		if s := archiveOf(t, url); s != nil {
			lock = max(lock, archive.LockOf(s.Config))
			if s.Identified() {
				identity = s.Destination
			}
		}
	}
	if label != f.label || identity != f.identity || lock != f.lock {
		f.lists = append(f.lists[max(0, len(f.lists)-maxUnstored):], list)
		f.label = label
		f.identity = identity
		f.lock = lock
		f.putDue = time.Time{}
	}
}

func (l *Lists) noteCut(label string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.folders {
		if f.label == label {
			f.cutErr = err
			if err == nil {
				f.cutAt = time.Now()
			}
		}
	}
}

// Trouble says why a folder gets no usable cuts of all tables, or is nil.
func (l *Lists) Trouble(url string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch f := l.folders[url]; {
	case f == nil:
	case f.putErr != nil && time.Since(f.putSince) > troubleAfter:
		return fmt.Errorf("the list of tables cannot be stored: %w", f.putErr)
	case time.Since(f.cutAt) > troubleAfter+archive.DefaultCutEvery:
		why := f.cutErr
		if why == nil {
			why = errors.New("a table is being split")
		}
		return fmt.Errorf("there has been no cut of all tables since %s: %w", f.cutAt.UTC().Format(time.RFC3339), why)
	}
	return nil
}

// Run stores lists until ctx ends. A folder that hangs does not hold up the others.
func (l *Lists) Run(ctx context.Context) {
	var puts sync.WaitGroup
	defer puts.Wait()
	for retry.Sleep(ctx, lookEvery) == nil {
		l.mu.Lock()
		for url, f := range l.folders {
			if !f.busy && f.identity != "" && len(f.lists) > 0 && !time.Now().Before(f.putDue) {
				f.busy, f.putDue = true, time.Now().Add(recheckEvery)
				was := *f
				puts.Go(func() { l.stored(f, &was, l.put(ctx, url, &was)) })
			}
		}
		l.mu.Unlock()
	}
}

func (l *Lists) put(ctx context.Context, url string, f *folder) (err error) {
	ctx, cancel := context.WithTimeout(ctx, putWithin)
	defer cancel()
	files, err := l.Reopen(ctx, url)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, files.Close()) }()
	s, err := store.Reopen(ctx, files, f.identity)
	for i := len(f.lists) - 1; i >= 0 && err == nil; i-- {
		err = s.PutTableList(ctx, f.lists[i], f.lock)
	}
	return err
}

// stored takes in the result of storing the lists that a folder had.
func (l *Lists) stored(f, was *folder, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil && f.putErr == nil {
		f.putSince = time.Now()
	}
	f.busy, f.putErr = false, err
	switch {
	case err != nil:
		f.putDue = time.Now().Add(putAgain)
	case !f.putDue.IsZero(): // nothing has changed meanwhile
		f.lists = was.lists[len(was.lists)-1:]
	}
}
