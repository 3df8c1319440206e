package meta

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"
)

// These bound the remembered folders. The least recently used one is forgotten first.
const maxBackupFolders, maxOtherFolders = 64, 1024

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
			set.addOtherFolder(oldest)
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

// NoteFolders records backup folders that the cluster has learned of without writing to them.
func (s *Service) NoteFolders(ctx context.Context, urls []string) error {
	return s.ask(ctx, "record backup folders", func(tx *tx) outcome {
		set := tx.state().settings
		for _, url := range urls {
			set.addOtherFolder(url)
		}
		tx.putSettings(set)
		return done
	})
}

func (set *settings) addOtherFolder(url string) {
	all := append(slices.DeleteFunc(slices.Clone(set.OtherFolders), func(o string) bool { return o == url }), url)
	set.OtherFolders = all[max(0, len(all)-maxOtherFolders):]
}

// KnownFolders returns the URLs of NoteBackup and NoteFolders, sorted. It is empty on members that do not lead.
func (s *Service) KnownFolders() (urls []string) {
	s.view(func(l *leading) outcome {
		urls = append(sortedKeys(l.state.settings.BackupFolders), l.state.settings.OtherFolders...)
		return done
	})
	slices.Sort(urls)
	return slices.Compact(urls)
}
