package store

import (
	"context"
	"fmt"
	"iter"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

// List is Files().List without the stray files, which it notes for Warnings (B7).
func (s *Store) List(ctx context.Context, folder string) iter.Seq2[blob.Info, error] {
	return s.folder.list(ctx, folder)
}

// manifestID returns the backup whose manifest has a name in the folder.
func manifestID(name string) (manifest.ID, bool) {
	id, err := manifest.ParseID(strings.TrimSuffix(path.Base(name), jsonSuffix))
	return id, err == nil && name == backupName(id)
}

// maxNamed is how many files a warning names.
const maxNamed = 5

// strayNames are the first stray files that a store has met.
type strayNames struct {
	unclaimed atomic.Pointer[error]

	mu       sync.Mutex // guards the rest
	ignored  []string
	misnamed []string
	missing  []string // backups
}

func (n *strayNames) add(name string) { n.addTo(&n.ignored, name) }

func (n *strayNames) addTo(names *[]string, name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if name = fmt.Sprintf("%q", name); len(*names) <= maxNamed && !slices.Contains(*names, name) {
		*names = append(*names, name)
	}
}

func listNames(names []string) string {
	if len(names) > maxNamed {
		return strings.Join(names[:maxNamed], ", ") + " and more"
	}
	return strings.Join(names, ", ")
}

// Warnings describes what the store has worked around since it was opened.
func (s *Store) Warnings() (all []string) {
	if s.rootFrom != rootName {
		all = append(all, fmt.Sprintf("%s is missing or damaged, so %s was read in its place. Backups can still be restored, "+
			"and the next backup of cluster %s writes it again. Check the other files with pegasus backup verify",
			s.folder.address(rootName), s.rootFrom, s.root.ClusterName))
	}
	if err := s.folder.strays.unclaimed.Load(); err != nil {
		all = append(all, (*err).Error())
	}
	s.folder.strays.mu.Lock()
	defer s.folder.strays.mu.Unlock()
	if names := s.folder.strays.ignored; len(names) > 0 {
		all = append(all, fmt.Sprintf("%s has stray files, which are ignored and never deleted: %s", s, listNames(names)))
	}
	if names := s.folder.strays.misnamed; len(names) > 0 {
		all = append(all, fmt.Sprintf("%s keeps all that these renamed manifests need: %s: %s", s, listNames(names), misnamedRemedy))
	}
	if ids := s.folder.strays.missing; len(ids) > 0 {
		all = append(all, fmt.Sprintf("%s lacks the manifests of these backups, and keeps their data: %s: copy them from %s/ to %s/, "+
			"or remove them with pegasus backup rm", s, listNames(ids), CopiesFolder, backupsFolder))
	}
	return all
}

// FindStrays lists all of the store's own subfolders, so that Warnings covers them.
func (s *Store) FindStrays(ctx context.Context) error {
	for _, folder := range layout.Folders() {
		for _, err := range s.List(ctx, folder) {
			if err != nil {
				return err
			}
		}
	}
	_ = s.CheckClaimed(ctx) // for its warning
	_, err := s.Missing(ctx)
	return err
}
