package server

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

const (
	// noteWritersEvery is the pause between two looks at the tables' writers. A cluster that returns thus notes a silent
	// peer seconds before its archive closes the first segment.
	noteWritersEvery = 250 * time.Millisecond
	// noteWritersWithin bounds the work on one folder. The next attempt continues where that one stopped.
	noteWritersWithin = 10 * time.Second
)

// writers is create.Worker.Writers.
func (b *backups) writers() (map[int32]writers.Live, error) {
	tables, err := b.meta.Writers()
	live := map[int32]writers.Live{}
	for id, t := range tables {
		live[id] = t.Live
	}
	return live, err
}

// archiveFolder is a folder that log archives write to.
type archiveFolder struct{ url, identity string }

// writersByFolder returns what each folder should note. It is empty on a member that does not lead.
func (b *backups) writersByFolder() map[archiveFolder]map[int32]writers.Live {
	tables, _ := b.meta.Writers()
	wanted := map[archiveFolder]map[int32]writers.Live{}
	for id, t := range tables {
		for _, stream := range t.Archives {
			if url, is := strings.CutPrefix(stream.Name, archive.StreamPrefix); is && stream.Identified() {
				folder := archiveFolder{url, stream.Destination}
				if wanted[folder] == nil {
					wanted[folder] = map[int32]writers.Live{}
				}
				wanted[folder][id] = t.Live
			}
		}
	}
	return wanted
}

// noteWriters runs until ctx ends. On the control plane's leader, it keeps each log archive's notes on other writers current.
func (b *backups) noteWriters(ctx context.Context) error {
	var noted map[archiveFolder]map[int32]writers.Live
	for retry.Sleep(ctx, noteWritersEvery) == nil {
		wanted := b.writersByFolder()
		var failed sync.Map // by folder
		var writes sync.WaitGroup
		for folder, live := range wanted {
			if maps.Equal(noted[folder], live) {
				continue
			}
			writes.Go(func() {
				if err := b.noteWritersIn(ctx, folder, live); err != nil { // the archive's own state reports an unavailable folder
					failed.Store(folder, err)
				}
			})
		}
		writes.Wait()
		for folder := range failed.Range {
			delete(wanted, folder.(archiveFolder))
		}
		noted = wanted
	}
	return nil
}

func (b *backups) noteWritersIn(ctx context.Context, at archiveFolder, live map[int32]writers.Live) (err error) {
	ctx, cancel := context.WithTimeout(ctx, noteWritersWithin)
	defer cancel()
	files, err := b.remote.reopen(ctx, at.url)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, files.Close()) }()
	folder, err := store.Reopen(ctx, files, at.identity)
	if err != nil {
		return err
	}
	return folder.NoteWriters(ctx, live)
}
