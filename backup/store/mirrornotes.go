package store

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"

	"github.com/pegasuskv/pegasus/core/blob"
)

// mirrorsFolder has a file for each folder that this one was ever mirrored to, with its URL.
const mirrorsFolder, maxURLBytes = "mirrors", 4096

func mirrorNote(url []byte) string { return fmt.Sprintf("%s/%x", mirrorsFolder, sha256.Sum256(url)) }

// NoteMirror records that the folder at a URL gets copies of this one.
func (s *Store) NoteMirror(ctx context.Context, url string) error {
	return s.folder.ensure(ctx, mirrorNote([]byte(url)), []byte(url))
}

// Mirrors returns the URLs of NoteMirror, without damaged ones. They are not authenticated.
func (s *Store) Mirrors(ctx context.Context) (urls []string, _ error) {
	for info, err := range s.List(ctx, mirrorsFolder) {
		if err != nil {
			return urls, err
		} else if info.Bytes > maxURLBytes {
			continue
		}
		url, err := blob.ReadAll(ctx, s.folder.files, info.Name, maxURLBytes)
		if err != nil && !errors.Is(err, blob.ErrCorrupt) && !errors.Is(err, fs.ErrNotExist) {
			return urls, err
		} else if info.Name == mirrorNote(url) {
			urls = append(urls, string(url))
		}
	}
	return urls, nil
}
