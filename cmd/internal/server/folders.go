package server

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/internal/retry"
)

const (
	// identifyEvery is the pause between two looks for archives that are new, or have a new name.
	identifyEvery = 250 * time.Millisecond
	// identifyWithin bounds the work on one of them, and is the pause before a failed folder is retried.
	identifyWithin = 3 * time.Second
)

// identifyArchives runs on the control plane's leader, until ctx ends. It records which folder each
// archive writes to, so that every node recognises it, and in that folder which table has the name.
func (s *Server) identifyArchives(ctx context.Context) error {
	type archived struct {
		table                     int32
		name, stream, destination string
	}
	done, failed := map[archived]bool{}, map[string]time.Time{}
	for retry.Sleep(ctx, identifyEvery) == nil {
		before, failedBefore := done, failed
		done, failed = map[archived]bool{}, map[string]time.Time{}
		for _, stream := range s.meta.StandingStreams() {
			url, is := strings.CutPrefix(stream.Name, archive.StreamPrefix)
			key := archived{stream.Table, stream.TableName, stream.Name, stream.Destination}
			switch {
			case !is || !failed[url].IsZero() && !before[key]:
			case before[key]:
				done[key] = true
			case time.Since(failedBefore[url]) < identifyWithin:
				failed[url] = failedBefore[url]
			default:
				err := s.identifyArchive(ctx, url, &stream)
				if done[key] = err == nil && stream.Destination != ""; err != nil && !errors.Is(err, store.ErrNoStore) {
					failed[url] = time.Now() // the archive's own state reports it
				}
			}
		}
	}
	return nil
}

func (s *Server) identifyArchive(ctx context.Context, url string, stream *meta.StandingStream) (err error) {
	ctx, cancel := context.WithTimeout(ctx, identifyWithin)
	defer cancel()
	files, err := s.reopenRemote(ctx, url)
	if errors.Is(err, store.ErrNotMounted) && stream.Destination == "" {
		return store.ErrNoStore // the first segment creates it
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, files.Close()) }()
	if stream.Destination != "" {
		folder, err := store.Reopen(ctx, files, stream.Destination)
		if err != nil {
			return err
		}
		return folder.NoteHolder(ctx, stream.TableName, stream.Table)
	}
	folder, err := store.Open(ctx, files)
	if err != nil {
		return err
	}
	self, err := restored{s}.Self()
	if err != nil {
		return err
	}
	if folder.Root().ClusterUUID != self.UUID {
		return store.ErrForeign
	}
	return s.meta.NoteDestination(ctx, stream, folder.Identity())
}

// destination is archive.Options.Identity.
func (l *linker) destination(table int32, name string) string {
	for _, t := range *l.tables.Load() {
		for i := range t.Streams {
			if t.ID == table && t.Streams[i].Name == name {
				return t.Streams[i].Destination
			}
		}
	}
	return ""
}

// scheduledFolder is create.Worker.Expected. The first backup of a schedule may start a new folder.
func (s *Server) scheduledFolder(schedule, url string) string {
	succeeded := func(c job.Schedule) bool { return c.Name == schedule && c.GoodUnix != 0 }
	for _, c := range s.meta.Schedules() {
		if succeeded(c) {
			return s.meta.BackupFolderIdentity(url)
		}
	}
	return ""
}
