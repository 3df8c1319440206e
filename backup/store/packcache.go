package store

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/pegasuskv/pegasus/backup/manifest"
)

// cachedPacks is how many packs a store keeps in memory. The oldest is dropped first.
const cachedPacks = 8

// packCache spares a reader from loading a pack again for each of its files. Verify does not use it.
type packCache struct {
	mu    sync.Mutex // guards packs; held while one is loaded, because the next file is likely in it
	packs []cachedPack
}

type cachedPack struct {
	object, sha256 string
	content        []byte
}

type loadPack func(ctx context.Context, whole *manifest.File) ([]byte, error)

// get returns the content of a pack, which the caller must not change.
func (c *packCache) get(ctx context.Context, whole *manifest.File, load loadPack) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.packs {
		if p.object == whole.Object && p.sha256 == whole.SHA256 && int64(len(p.content)) == whole.Bytes {
			return p.content, nil
		}
	}
	content, err := load(ctx, whole)
	if err != nil {
		return nil, err
	}
	if len(c.packs) == cachedPacks {
		c.packs = slices.Delete(c.packs, 0, 1)
	}
	c.packs = append(c.packs, cachedPack{whole.Object, whole.SHA256, content})
	return content, nil
}

// readPack loads a pack, and checks its hash and size.
func (r objectReader) readPack(ctx context.Context, whole *manifest.File) ([]byte, error) {
	from, err := r.open(ctx, whole, strict)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	content, err := io.ReadAll(io.LimitReader(from, whole.Bytes+1))
	if err == nil && int64(len(content)) != whole.Bytes {
		err = fmt.Errorf("%s: %w: its content does not have %d bytes", r.folder.address(ObjectFile(whole.Object)), ErrDamaged, whole.Bytes)
	}
	return content, err
}
