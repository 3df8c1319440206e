package meta

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// backupRecords keeps what the settings row remembers of backup folders and restore tests.
type backupRecords struct {
	// read calls f under the lock, if this member leads.
	read func(f func(*settings))
	// update stores a copy of the settings, if edit reports that it has changed it. what prefixes the error.
	update func(ctx context.Context, what string, edit func(set *settings, now time.Time) bool) error
}

// maxBackupFolders bounds the remembered folders. The least recently used one is forgotten first.
const maxBackupFolders = 64

// NoteBackup records that a folder has just received a backup. The record outlives the job.
func (s *Service) NoteBackup(ctx context.Context, url string) error {
	return s.backups.NoteBackup(ctx, url)
}

func (b *backupRecords) NoteBackup(ctx context.Context, url string) error {
	return b.update(ctx, "record the backup folder "+url, func(set *settings, now time.Time) bool {
		folders := map[string]int64{}
		maps.Copy(folders, set.BackupFolders)
		if _, known := folders[url]; !known && len(folders) >= maxBackupFolders {
			byAge := func(a, b string) int { return cmp.Compare(folders[a], folders[b]) }
			oldest := slices.MinFunc(sortedKeys(folders), byAge)
			delete(folders, oldest)
			set.AddOtherFolders(oldest)
		}
		folders[url] = now.Unix()
		set.BackupFolders = folders
		return true
	})
}

// BackupFolders says when each remembered folder last got a backup. It is empty on members that do
// not lead.
func (s *Service) BackupFolders() map[string]time.Time { return s.backups.BackupFolders() }

func (b *backupRecords) BackupFolders() map[string]time.Time {
	return b.times(func(set *settings) map[string]int64 { return set.BackupFolders })
}

// NoteBackupFolderIdentity records which folder is at a remembered address.
func (s *Service) NoteBackupFolderIdentity(ctx context.Context, url, identity string) error {
	return s.backups.NoteBackupFolderIdentity(ctx, url, identity)
}

func (b *backupRecords) NoteBackupFolderIdentity(ctx context.Context, url, identity string) error {
	return b.update(ctx, "record the identity of backup folder "+url, func(set *settings, now time.Time) bool {
		if set.BackupFolderIDs[url] == identity {
			return false
		}
		ids := map[string]string{}
		for known, id := range set.BackupFolderIDs {
			if _, remembered := set.BackupFolders[known]; remembered {
				ids[known] = id
			}
		}
		ids[url], set.BackupFolderIDs = identity, ids
		return true
	})
}

// BackupFolderIdentity returns what NoteBackupFolderIdentity has recorded, or "".
func (s *Service) BackupFolderIdentity(url string) (identity string) {
	return s.backups.BackupFolderIdentity(url)
}

func (b *backupRecords) BackupFolderIdentity(url string) (identity string) {
	b.read(func(set *settings) {
		identity = set.BackupFolderIDs[url]
	})
	return identity
}

// ChangeFolderNotes stores a change of FolderNotes.
func (s *Service) ChangeFolderNotes(ctx context.Context, change func(*retention.Notes)) error {
	return s.backups.ChangeFolderNotes(ctx, change)
}

func (b *backupRecords) ChangeFolderNotes(ctx context.Context, change func(*retention.Notes)) error {
	return b.update(ctx, "record backup folders", func(set *settings, now time.Time) bool {
		change(&set.Notes)
		return true
	})
}

// FolderNotes returns what the cluster remembers of backup folders. ok is false on members that do not lead.
func (s *Service) FolderNotes() (notes retention.Notes, ok bool) { return s.backups.FolderNotes() }

func (b *backupRecords) FolderNotes() (notes retention.Notes, ok bool) {
	b.read(func(set *settings) {
		notes, ok = set.Notes, true
	})
	return notes, ok
}

func (s *Service) updateSettings(ctx context.Context, what string, edit func(*settings, time.Time) bool) error {
	return s.ask(ctx, what, func(tx *tx) outcome {
		if set := tx.state().settings; edit(&set, tx.now) {
			tx.putSettings(set)
		}
		return done
	})
}
