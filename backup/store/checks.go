package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

// The results of reading files back are kept in the folder, so that every reader sees them. All that
// a planner needs is in their names, so one listing reads them.
const (
	findingsFolder      = "checks/damaged"
	verificationsFolder = "checks/verified"
)

// HasKey reports whether the store can read what was encrypted with a key. "" is no encryption.
func (s *Store) HasKey(id string) bool { return id == "" || s.ring.find(id) != nil }

// Finding is damage in a part of a file that is not an object. Objects have NoteDamaged.
type Finding struct {
	File string // its name in the folder
	Part string // letters, digits and hyphens, chosen by the file's reader
}

func (f Finding) name() string { return path.Join(findingsFolder, f.File+"@"+f.Part) }

// NoteFinding records damage. A finding that is already recorded is a success.
func (s *Store) NoteFinding(ctx context.Context, f Finding, what string) error {
	note := &manifest.Damaged{Format: manifest.Format, FoundUnixMs: time.Now().UnixMilli(), What: what}
	err := unlessReadOnly(ctx, func(ctx context.Context) error { return s.folder.write(ctx, f.name(), note) })
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// Findings lists the findings about the files below a folder; "" means all.
func (s *Store) Findings(ctx context.Context, folder string) (found []Finding, err error) {
	for info, err := range s.List(ctx, path.Join(findingsFolder, folder)) {
		if err != nil {
			return nil, err
		}
		if file, part, ok := strings.Cut(strings.TrimPrefix(info.Name, findingsFolder+"/"), "@"); ok {
			found = append(found, Finding{file, part})
		}
	}
	return found, nil
}

// RetractFinding removes a finding, because its file is intact or gone.
func (s *Store) RetractFinding(ctx context.Context, f Finding) error {
	return s.removeCheck(ctx, f.name())
}

func (s *Store) removeCheck(ctx context.Context, name string) error {
	err := unlessReadOnly(ctx, func(ctx context.Context) error { return s.folder.files.Remove(ctx, name) })
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// ManifestFinding is the finding that one table of a backup cannot be restored although no object is
// to blame, as when its rows do not have their digest.
func ManifestFinding(id manifest.ID, table int32) Finding {
	return Finding{backupName(id), "table-" + strconv.Itoa(int(table))}
}

// RecheckFinding is the finding that a backup's manifest or objects were damaged when last looked at.
// It is no verdict: it tells readers that remember the backup to look at all of it again.
func RecheckFinding(id manifest.ID) Finding { return Finding{backupName(id), "recheck"} }

// StatManifest describes the file of a manifest. The error is ErrNoBackup if there is none.
func (s *Store) StatManifest(ctx context.Context, id manifest.ID) (blob.Info, error) {
	info, err := s.folder.files.Stat(ctx, backupName(id))
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: %s in %s", ErrNoBackup, id, s)
	}
	return info, err
}

// Verification says that one table of a backup was read back and found intact.
type Verification struct {
	Table  int32
	Backup manifest.ID
	Until  time.Time // the log after the backup was read up to here; the backup's time if none was
	At     time.Time // by the reader's clock
}

func (v Verification) name() string {
	return fmt.Sprintf("%s/%s_%d_%d_%d", verificationsFolder, v.Backup, v.Table, v.Until.UnixMicro(), v.At.UnixMicro())
}

// NoteVerified records verifications, and removes earlier ones that they supersede.
func (s *Store) NoteVerified(ctx context.Context, done ...Verification) error {
	earlier, err := s.Verifications(ctx)
	if err != nil {
		return err
	}
	for _, v := range done {
		err := unlessReadOnly(ctx, func(ctx context.Context) error {
			err := layout.Create(ctx, s.folder.files, v.name(), blob.Bytes(nil))
			return err
		})
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		for _, old := range earlier {
			if old.Table == v.Table && old.Backup == v.Backup && !old.Until.After(v.Until) && old.name() != v.name() {
				if err := s.removeCheck(ctx, old.name()); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// Verifications lists what NoteVerified has recorded.
func (s *Store) Verifications(ctx context.Context) (all []Verification, err error) {
	for info, err := range s.List(ctx, verificationsFolder) {
		if err != nil {
			return nil, err
		}
		var v Verification
		var until, at int64
		fields := strings.ReplaceAll(path.Base(info.Name), "_", " ")
		if _, err := fmt.Sscan(fields, &v.Backup, &v.Table, &until, &at); err == nil {
			v.Until, v.At = time.UnixMicro(until).UTC(), time.UnixMicro(at).UTC()
			all = append(all, v)
		}
	}
	return all, nil
}

// TidyChecks removes the findings and verifications of files that are gone. Accepted gaps stay, because
// the control plane may remember a window that begins before the oldest backup.
func (s *Store) TidyChecks(ctx context.Context) error {
	findings, err := s.Findings(ctx, "")
	if err != nil {
		return err
	}
	verifications, err := s.Verifications(ctx)
	if err != nil {
		return err
	}
	about := map[string][]string{} // checks by their file
	for _, f := range findings {
		if !strings.HasPrefix(f.Part, gapPrefix) {
			about[f.File] = append(about[f.File], f.name())
		}
	}
	for _, v := range verifications {
		about[backupName(v.Backup)] = append(about[backupName(v.Backup)], v.name())
	}
	released, err := s.LogReleased(ctx)
	if err != nil {
		return err
	}
	for id := range released {
		about[backupName(id)] = append(about[backupName(id)], path.Join(releasedFolder, string(id)))
	}
	for file, checks := range about {
		_, err := s.folder.files.Stat(ctx, file)
		if id, is := manifestID(file); is && errors.Is(err, fs.ErrNotExist) {
			_, err = s.folder.files.Stat(ctx, copyName(id))
		}
		if err == nil {
			continue
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for _, name := range checks {
			if err := s.removeCheck(ctx, name); err != nil && !refusesWrites(err) { // another user may own it
				return err
			}
		}
	}
	return nil
}
