package store

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

// namesFolder records which archived table has a name. A table that takes over a name has no backup at
// first, so without this a reader could not tell that the name's backups are of a replaced table.
const namesFolder = "names"

// Holder is the archived table that last had a name.
type Holder struct {
	Table int32       // 0 = none is recorded
	After manifest.ID // the folder's newest backup when that was recorded, "" if it had none

	serial int
}

func nameFolder(name string) string {
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s/%x", namesFolder, sum[:16])
}

// HolderOf returns what NoteHolder has last recorded for a table name.
func (s *Store) HolderOf(ctx context.Context, name string) (last Holder, _ error) {
	for info, err := range s.List(ctx, nameFolder(name)) {
		if err != nil {
			return Holder{}, err
		}
		var h Holder
		fields := strings.ReplaceAll(path.Base(info.Name), "_", " ")
		if n, _ := fmt.Sscan(fields, &h.serial, &h.Table, &h.After); n >= 2 && h.serial > last.serial {
			last = h
		}
	}
	return last, nil
}

// NoteHolder records that a table has a name now, unless the folder says so already.
func (s *Store) NoteHolder(ctx context.Context, name string, table int32) error {
	last, err := s.HolderOf(ctx, name)
	if err != nil || last.Table == table {
		return err
	}
	ids, err := s.Backups(ctx)
	if err != nil {
		return err
	}
	file := fmt.Sprintf("%s/%d_%d", nameFolder(name), last.serial+1, table)
	if len(ids) > 0 {
		file += "_" + string(ids[len(ids)-1])
	}
	if err := layout.Create(ctx, s.folder.files, file, blob.Bytes(nil)); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}
