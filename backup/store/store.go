package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/basics/dirowner"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// Names of the folder.
const (
	rootName      = dirowner.FirstFile
	objectsFolder = "objects"
	backupsFolder = "backups"
	pinsFolder    = "pins"
	jsonSuffix    = ".json"

	// smallBytes bounds every file but a manifest.
	smallBytes = 1 << 20
)

var (
	// ErrNoStore: the folder holds no backups.
	ErrNoStore = errors.New("not a backup folder")
	// ErrForeign: the folder belongs to another cluster (B4).
	ErrForeign = errcode.New(errcode.ForeignFolder, "the folder belongs to another cluster")
	// ErrNoBackup: there is no backup of that ID.
	ErrNoBackup = errors.New("no such backup")
)

// Store is a folder of backups. It may be used by several goroutines.
type Store struct {
	folder folder
	root   manifest.Root
	key    *Key // nil: nothing is encrypted
	ring   *Key // decrypts

	rootFrom string // the file that root was read from
	owned    bool   // its cluster has opened it to write
	orphans  bool   // see WithOrphans

	// The parts, which assemble derives from the fields above.
	signer  signer
	objects objectReader
	damage  damageNotes
	locks   locks
	lists   tableLists
}

// assemble builds the parts of a store that is not shared yet, after its folder or keys were set.
func (s *Store) assemble(packs *packCache) *Store {
	s.signer = signer{clusterUUID: s.root.ClusterUUID, key: s.key, ring: s.ring}
	s.objects = objectReader{folder: s.folder, ring: s.ring, packs: packs}
	s.damage = damageNotes{folder: s.folder}
	s.locks = locks{folder: s.folder}
	s.lists = tableLists{folder: s.folder, locks: s.locks}
	return s
}

// Root is whose backups these are.
func (s *Store) Root() manifest.Root { return s.root }

// Files is the folder itself, for what is kept there beside backups. It is the caller's of Open or Create.
func (s *Store) Files() blob.Store { return s.folder.files }

// String is the folder's address.
func (s *Store) String() string { return s.folder.String() }

func backupName(id manifest.ID) string { return path.Join(backupsFolder, string(id)+jsonSuffix) }

// Backups returns the IDs of all backups, oldest first.
func (s *Store) Backups(ctx context.Context) ([]manifest.ID, error) {
	ids, _, err := s.listBackups(ctx)
	if err == nil && len(ids) == 0 { // an unmounted folder is not one without backups
		err = new(Recognizer).Check(ctx, s)
	}
	return ids, err
}

// Manifest reads the manifest of a backup. The error is ErrNoBackup if there is none.
func (s *Store) Manifest(ctx context.Context, id manifest.ID) (*manifest.Manifest, error) {
	if _, err := manifest.ParseID(string(id)); err != nil {
		return nil, err
	}
	m := new(manifest.Manifest)
	data, err := s.folder.readBytes(ctx, backupName(id), manifest.MaxBytes, m)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s in %s", ErrNoBackup, id, s)
	}
	if err != nil {
		return nil, err
	}
	if m.ID != id {
		return nil, fmt.Errorf("%s: %w: it is the manifest of %s", s.folder.address(backupName(id)), manifest.ErrInvalid, m.ID)
	}
	if err := s.signer.authenticateManifest(m, data); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", s.folder.address(backupName(id)), manifest.ErrInvalid, err)
	}
	return m, s.ring.openInline(m, s.folder.address(backupName(id)))
}

// Commit writes the manifest, and by that the backup exists (B1). Every file of it came from an Upload under that pin. A backup that is
// there already with the same content is a success, so that a job can repeat its last step.
func (s *Store) Commit(ctx context.Context, pin string, m *manifest.Manifest) error {
	return s.commit(ctx, pin, m, true)
}

func (s *Store) commit(ctx context.Context, pin string, m *manifest.Manifest, sign bool) error {
	if m.Cluster.UUID != s.root.ClusterUUID {
		return fmt.Errorf("%s: %w: %s", s, ErrForeign, s.root.ClusterName)
	}
	data, err := s.signer.encodeManifest(m, sign)
	if err != nil {
		return fmt.Errorf("manifest of backup %s: %w", m.ID, err)
	}
	if len(data) > manifest.MaxBytes {
		return fmt.Errorf("manifest of backup %s has %d bytes, and readers accept %d: back up fewer tables at a time",
			m.ID, len(data), manifest.MaxBytes)
	}
	ctx, cancel, err := s.under(ctx, pin)
	if err != nil {
		return err
	}
	defer cancel()
	err = layout.Create(ctx, s.folder.files, backupName(m.ID), blob.Bytes(data))
	if errors.Is(err, fs.ErrExist) {
		err = s.sameBackup(ctx, m)
	}
	if err == nil {
		// The backup exists, and the next one tries these again.
		_ = unlessReadOnly(ctx, s.removeUnneeded)
		_ = unlessReadOnly(ctx, s.copyManifests)
	}
	return err
}

func (s *Store) sameBackup(ctx context.Context, m *manifest.Manifest) error {
	there, err := s.Manifest(ctx, m.ID)
	if err != nil {
		return err
	}
	there.CompletedUnixMs = m.CompletedUnixMs
	mine := unsigned(m)
	mine.Encryption = s.key.encryption()
	a, errA := manifest.Encode(unsigned(there))
	b, errB := manifest.Encode(mine)
	if err := errors.Join(errA, errB); err != nil {
		return err
	}
	if string(a) != string(b) {
		return fmt.Errorf("%s: another backup has that ID: %w", s.folder.address(backupName(m.ID)), fs.ErrExist)
	}
	return nil
}
