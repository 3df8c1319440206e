package server

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	// identifyEvery is the pause between two looks for archives that are new, or have a new name.
	identifyEvery = 250 * time.Millisecond
	// identifyWithin bounds the work on one of them, and is the pause before a failed folder is retried.
	identifyWithin = 3 * time.Second
)

// identifyArchives runs on the control plane's leader, until ctx ends. It records which folder each
// archive writes to, so that every node recognises it, and in that folder which table has the name.
func (b *backups) identifyArchives(ctx context.Context) error {
	type archived struct {
		table                     int32
		name, stream, destination string
	}
	done, failed := map[archived]bool{}, map[string]time.Time{}
	for retry.Sleep(ctx, identifyEvery) == nil {
		before, failedBefore := done, failed
		done, failed = map[archived]bool{}, map[string]time.Time{}
		for _, stream := range b.meta.StandingStreams() {
			url, is := strings.CutPrefix(stream.Name, archive.StreamPrefix)
			key := archived{stream.Table, stream.TableName, stream.Name, stream.Destination}
			switch {
			case !is || !failed[url].IsZero() && !before[key]:
			case before[key]:
				done[key] = true
			case time.Since(failedBefore[url]) < identifyWithin:
				failed[url] = failedBefore[url]
			default:
				err := b.identifyArchive(ctx, url, &stream)
				done[key] = err == nil && stream.Identified()
				if err != nil && !errors.Is(err, store.ErrNoStore) {
					failed[url] = time.Now() // the archive's own state reports it
				}
			}
		}
	}
	return nil
}

func (b *backups) identifyArchive(ctx context.Context, url string, stream *meta.StandingStream) (err error) {
	ctx, cancel := context.WithTimeout(ctx, identifyWithin)
	defer cancel()
	files, err := b.remote.reopen(ctx, url)
	if errors.Is(err, store.ErrNotMounted) && !stream.Identified() {
		return store.ErrNoStore // the first segment creates it
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, files.Close()) }()
	if stream.Identified() {
		folder, err := store.Reopen(ctx, files, stream.Destination)
		if err != nil {
			return err
		}
		return folder.NoteHolder(ctx, stream.TableName, stream.Table)
	}
	self, err := b.meta.owner()
	if err != nil {
		return err
	}
	var folder *store.Store
	if stream.Undecided() {
		folder, err = store.ReopenOwn(ctx, files, self.UUID)
	} else {
		folder, err = archive.OpenUsed(ctx, files, self.UUID, stream.Table)
	}
	if errors.Is(err, store.ErrNotMounted) {
		return store.ErrNoStore
	} else if err != nil {
		return err
	}
	return b.meta.NoteDestination(ctx, stream, folder.Identity())
}

// archiveFolders returns the addresses that the log archives among a table's streams write to.
func archiveFolders(streams []metaapi.Stream) (urls []string) {
	for i := range streams {
		if url, is := strings.CutPrefix(streams[i].Name, archive.StreamPrefix); is {
			urls = append(urls, url)
		}
	}
	return urls
}
