package app

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
)

// backupPreconditions are what a folder of backups may not fulfil.
var backupPreconditions = []error{store.ErrNoStore, store.ErrForeign, store.ErrNoBackup, store.ErrPinned, store.ErrNoKey, os.ErrNotExist}

// Storage opens remote folders with the client's settings.
func (a *App) Storage() *remote.Storage { return remote.New(a.Client.HDFS, a.Client.S3) }

// CheckURLs returns a usage error for the first text that is no storage URL.
func CheckURLs(urls []string) error {
	for _, url := range urls {
		if err := remote.Check(url); err != nil {
			return Usagef("%w", err)
		}
	}
	return nil
}

// WithBackups runs a command's body with a folder of backups.
func (a *App) WithBackups(ctx context.Context, url string, body func(s *store.Store) error) error {
	key, err := store.ReadKeyList(a.Client.BackupKeyFile)
	if err != nil {
		return Preconditionf("%v", err)
	}
	if a.Client.BackupRequireAuthentication {
		if key, err = key.RequiringAuthentication(); err != nil {
			return Preconditionf("client.backup_require_authentication: %v: add --key-file", err)
		}
	}
	files, err := a.Storage().OpenExisting(ctx, url, nil)
	if err == nil {
		var s *store.Store
		if s, err = store.Open(ctx, files); err == nil {
			err = body(s.WithKey(key))
			a.Warn(s.Warnings()...)
		}
		err = errors.Join(err, files.Close())
	}
	lost := []error{os.ErrNotExist, store.ErrNoStore, store.ErrDamaged, manifest.ErrInvalid}
	if slices.ContainsFunc(lost, func(cause error) bool { return errors.Is(err, cause) }) {
		err = fmt.Errorf("%w%s", err, ViewHint(url))
	}
	if coded, ok := errors.AsType[*CodeError](err); ok {
		return coded
	}
	for _, precondition := range backupPreconditions {
		if errors.Is(err, precondition) {
			return WithCode(ExitPrecondition, err)
		}
	}
	return err
}

// ViewHint ends a message about damage in the folder at a URL. It is empty unless that may have versions.
func ViewHint(url string) string {
	if !strings.HasPrefix(url, s3.Scheme) || s3.IsView(url) {
		return ""
	}
	return fmt.Sprintf("\nIf files were deleted or overwritten in a bucket with versions, use the folder as it was before: %s/.as-of/TIME",
		strings.TrimRight(url, "/"))
}

// WithPin runs body while a backup is marked as in use: nothing removes it then. Who may not write to the folder reads all the same.
func (a *App) WithPin(ctx context.Context, s *store.Store, id manifest.ID, why string, body func() error) (err error) {
	b, err := s.Borrow(ctx, "read-"+rand.Text(), why, id)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Return(ctx)) }()
	if b.Unpinned != nil {
		fmt.Fprintf(a.Stderr, "pegasus: backup %s could not be marked as in use, so it may be removed while it is read: %v\n", id, b.Unpinned)
	}
	return b.Explain(ctx, body())
}

// FindBackup reads the manifest of the backup that a word means.
func FindBackup(ctx context.Context, s *store.Store, word string) (*manifest.Manifest, error) {
	ids, err := FindBackups(ctx, s, word)
	if err != nil {
		return nil, err
	}
	return s.Manifest(ctx, ids[0])
}

// FindBackups resolves words to IDs.
func FindBackups(ctx context.Context, s *store.Store, words ...string) ([]manifest.ID, error) {
	ids, err := s.Backups(ctx)
	if err != nil {
		return nil, err
	}
	var found []manifest.ID
	for _, word := range words {
		if word == "" {
			return nil, Usagef("the backup ID is empty: see pegasus backup ls %s", s)
		}
		if word == "latest" && len(ids) > 0 {
			found = append(found, ids[len(ids)-1])
			continue
		}
		var like []manifest.ID
		for _, id := range ids {
			if strings.HasPrefix(string(id), word) {
				like = append(like, id)
			}
		}
		switch len(like) {
		case 0:
			return nil, Preconditionf("there is no backup %s in %s: see pegasus backup ls %s", word, s, s)
		case 1:
			found = append(found, like[0])
		default:
			return nil, Usagef("backup ID prefix %s is ambiguous: it matches %d backups, including %s and %s", word, len(like), like[0], like[1])
		}
	}
	return found, nil
}

// FindWholeBackups is FindBackups, in which latest also means the backups that the newest supplements.
func FindWholeBackups(ctx context.Context, s *store.Store, words ...string) (all []manifest.ID, _ error) {
	ids, err := FindBackups(ctx, s, words...)
	for i := 0; i < len(ids) && err == nil; i++ {
		whole := ids[i : i+1]
		if words[i] == "latest" {
			whole, err = create.Supplemented(ctx, s, ids[i])
		}
		all = append(all, whole...)
	}
	return all, err
}

// BackedUpTable returns a table of a backup.
func BackedUpTable(m *manifest.Manifest, name string) (*manifest.Table, error) {
	if t := m.Table(name); t != nil {
		return t, nil
	}
	names := make([]string, len(m.Tables))
	for i, t := range m.Tables {
		names[i] = t.Name
	}
	return nil, Preconditionf("backup %s has no table %s; it contains %s", m.ID, name, strings.Join(names, ", "))
}
