package archive

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
)

// Options.Identity may return these in place of an identity.
const (
	// UsedFolder is for an archive that has written to a folder whose identity was never recorded. It
	// accepts only one that has segments of its table.
	UsedFolder = "used"
	// AnyFolder accepts the folder that is there, or creates one. It is a prefix: with another suffix
	// it applies again.
	AnyFolder = "any/"
)

// destination is what a node knows of the folder that a table is archived to (A8).
type destination struct {
	recorded string // the identity that the cluster had for it when last asked
	identity string // the one that is expected; "" = a new folder may be created
}

// identityOf returns the identity that a table's folder must have, "" if it may be a new one.
func (a *Archive) identityOf(t *table) string {
	recorded := ""
	if a.opts.Identity != nil && t.id != 0 { // a group has the identity of its tables
		recorded = a.opts.Identity(t.id, StreamPrefix+t.config.To)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if recorded != t.folder.recorded {
		t.folder = (destination{recorded, recorded})
		if strings.HasPrefix(recorded, AnyFolder) {
			t.folder.identity = ""
		}
	}
	return t.folder.identity
}

// openFolder opens the folder of a table. It creates one only if the archive has had none.
func (a *Archive) openFolder(ctx context.Context, t *table) (s *store.Store, err error) {
	identity, open := a.identityOf(t), a.opts.Open
	if identity != "" && a.opts.Reopen != nil {
		open = a.opts.Reopen
	}
	files, err := open(ctx, t.config.To)
	if err != nil {
		return nil, withRemedy(err)
	}
	if identity == "" {
		s, err = store.Create(ctx, files, t.config.Owner)
	} else {
		s, err = t.reopen(ctx, files, identity)
	}
	if err == nil && t.config.Lock != 0 { // no segment is confirmed where it would not be locked
		err = s.LockRoot(ctx, t.config.Lock.Until(time.Now()))
	}
	if err != nil {
		return nil, errors.Join(withRemedy(err), files.Close())
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if t.folder.identity == identity { // else the cluster or another caller has decided meanwhile
		t.folder.identity = s.Identity()
	}
	return s.WithKey(a.opts.Key), nil
}

// reopen opens the folder that has an identity, which may be UsedFolder.
func (t *table) reopen(ctx context.Context, files blob.Store, identity string) (*store.Store, error) {
	if identity == UsedFolder {
		return OpenUsed(ctx, files, t.config.Owner.UUID, t.id)
	}
	return store.Reopen(ctx, files, identity)
}

// OpenUsed opens a cluster's folder that has segments of a table. The error may be store.ErrNotMounted.
func OpenUsed(ctx context.Context, files blob.Store, clusterUUID string, table int32) (*store.Store, error) {
	s, err := store.ReopenOwn(ctx, files, clusterUUID)
	if err != nil {
		return nil, err
	}
	for _, err := range s.List(ctx, tableFolder(table)) {
		return s, err
	}
	return nil, fmt.Errorf("%s: %w: it has no segment of table %d", files, store.ErrNotMounted, table)
}

// ready makes sure that a busy table has its folder open, and that the folder is still there.
func (a *Archive) ready(ctx context.Context, t *table) error {
	if t.store != nil && t.store.Identity() != a.identityOf(t) {
		a.mu.Lock()
		a.close(t)
		a.mu.Unlock()
	}
	if t.store == nil {
		s, err := a.openFolder(ctx, t)
		if err != nil {
			return err
		}
		a.mu.Lock()
		t.store, t.present = s, store.Recognizer{}
		a.mu.Unlock()
	}
	return withRemedy(t.present.Check(ctx, t.store))
}

// withRemedy adds what to do about a folder that is not mounted. The nodes keep their log meanwhile.
func withRemedy(err error) error {
	if !errors.Is(err, store.ErrNotMounted) {
		return err
	}
	return fmt.Errorf("%w; mount it again, or accept a new folder there with pegasus archive start --new-folder", err)
}
