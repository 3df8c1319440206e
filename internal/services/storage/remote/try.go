package remote

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/core/blob"
)

// tryBytes is more than one part of an S3 upload.
const tryBytes = 8<<20 + 1

// Try does in a folder what backups and gc do. It works in a hidden folder below it, and removes that.
func (s *Storage) Try(ctx context.Context, url string) (err error) {
	if err := CheckWritable(url); err != nil {
		return err
	}
	files, err := s.Open(ctx, strings.TrimRight(url, "/")+"/.doctor-"+strings.ToLower(rand.Text()[:8]), nil)
	if err != nil {
		return err
	}
	defer files.Close() // its files are gone
	defer func() {
		if removal := Destroy(ctx, files); err == nil {
			err = removal
		}
	}()
	const name = "test"
	data := make([]byte, tryBytes)
	rand.Read(data)
	if _, err := files.Create(ctx, name, blob.Bytes(data)); err != nil {
		return err
	}
	if got, err := blob.ReadAll(ctx, files, name, tryBytes); err != nil {
		return err
	} else if !bytes.Equal(got, data) {
		return fmt.Errorf("%s/%s: %w", files, name, blob.ErrCorrupt)
	}
	listed := false
	for info, err := range files.List(ctx, "") {
		if err != nil {
			return err
		}
		listed = listed || info.Name == name
	}
	if !listed {
		return fmt.Errorf("%s does not list a file that was just written, so gc could remove what a backup needs: "+
			"use the storage without a cache or replica in between", files)
	}
	return errors.Join(files.Remove(ctx, name), removeTemporaries(ctx, files))
}

func removeTemporaries(ctx context.Context, files blob.Store) error {
	folder, ok := files.(blob.TemporaryStore)
	if !ok {
		return nil
	}
	all, err := folder.Temporaries(ctx)
	for _, info := range all {
		err = errors.Join(err, folder.RemoveTemporary(ctx, info.Name))
	}
	return err
}
