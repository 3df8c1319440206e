package meta

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// maxBackupFolders bounds the remembered folders. The least recently used one is forgotten first.
const maxBackupFolders = 64

// NoteBackup records that a folder has just received a backup. The record outlives the job.
func (s *Service) NoteBackup(ctx context.Context, url string) error {
	return s.ask(ctx, "record the backup folder "+url, func(tx *tx) outcome {
		set := tx.state().settings
		folders := map[string]int64{}
		maps.Copy(folders, set.BackupFolders)
		if _, known := folders[url]; !known && len(folders) >= maxBackupFolders {
			byAge := func(a, b string) int { return cmp.Compare(folders[a], folders[b]) }
			oldest := slices.MinFunc(sortedKeys(folders), byAge)
			delete(folders, oldest)
			set.AddOtherFolders(oldest)
		}
		folders[url] = tx.now.Unix()
		set.BackupFolders = folders
		tx.putSettings(set)
		return done
	})
}

// BackupFolders says when each remembered folder last got a backup. It is empty on members that do
// not lead.
func (s *Service) BackupFolders() map[string]time.Time {
	return s.times(func(set *settings) map[string]int64 { return set.BackupFolders })
}

// NoteBackupFolderIdentity records which folder is at a remembered address.
func (s *Service) NoteBackupFolderIdentity(ctx context.Context, url, identity string) error {
	return s.ask(ctx, "record the identity of backup folder "+url, func(tx *tx) outcome {
		set := tx.state().settings
		if set.BackupFolderIDs[url] == identity {
			return done
		}
		ids := map[string]string{}
		for known, id := range set.BackupFolderIDs {
			if _, remembered := set.BackupFolders[known]; remembered {
				ids[known] = id
			}
		}
		ids[url], set.BackupFolderIDs = identity, ids
		tx.putSettings(set)
		return done
	})
}

// BackupFolderIdentity returns what NoteBackupFolderIdentity has recorded, or "".
func (s *Service) BackupFolderIdentity(url string) (identity string) {
	s.view(func(l *leading) outcome {
		identity = l.state.settings.BackupFolderIDs[url]
		return done
	})
	return identity
}

// ChangeFolderNotes stores a change of FolderNotes.
func (s *Service) ChangeFolderNotes(ctx context.Context, change func(*retention.Notes)) error {
	return s.ask(ctx, "record backup folders", func(tx *tx) outcome {
		set := tx.state().settings
		change(&set.Notes)
		tx.putSettings(set)
		return done
	})
}

// FolderNotes returns what the cluster remembers of backup folders. ok is false on members that do not lead.
func (s *Service) FolderNotes() (notes retention.Notes, ok bool) {
	s.view(func(l *leading) outcome {
		notes, ok = l.state.settings.Notes, true
		return done
	})
	return notes, ok
}
