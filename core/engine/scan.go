package engine

import (
	"context"
	"fmt"

	"github.com/pegasuskv/pegasus/core/engine/digest"
)

// Digest is the digest of a set of rows; see package digest.
type Digest = digest.Digest

// DigestOptions select the rows in [Lower, Upper) that are live at AtSeconds (since
// keys.EpochUnixSeconds). A nil bound is open. Content omits the timetag.
type DigestOptions struct {
	Lower, Upper []byte
	AtSeconds    uint32
	Content      bool
}

// checkEvery is how many rows are hashed between two checks of the context.
const checkEvery = 1024

// Digest returns the digest of a range of rows as of the call, or ctx's error if ctx ends first.
// Rows that were already swept are missing; docs/formats/digest.md says when digests are
// comparable.
func (e *Engine) Digest(ctx context.Context, opts DigestOptions) (Digest, error) {
	it, err := e.NewIter(IterOptions{Lower: opts.Lower, Upper: opts.Upper})
	if err != nil {
		return Digest{}, err
	}
	defer it.Close()
	h := digest.NewHasher(digest.Options{AtSeconds: opts.AtSeconds, Content: opts.Content})
	n := 0
	for it.First(); it.Valid(); it.Next() {
		n++
		if n%checkEvery == 0 && ctx.Err() != nil {
			return Digest{}, fmt.Errorf("digest after %d rows: %w", n, context.Cause(ctx))
		}
		if err := addRow(h, it); err != nil {
			return Digest{}, err
		}
	}
	if err := it.Error(); err != nil {
		return Digest{}, err
	}
	return h.Digest(), nil
}

func addRow(h *digest.Hasher, it *Iter) error {
	v, err := it.Value()
	if err != nil {
		return err
	}
	return h.Add(it.Key(), v)
}
