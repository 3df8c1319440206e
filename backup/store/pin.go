package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

// PinFor is how long a job may take that writes or reads backups. What it would commit later is refused.
const PinFor = 7 * 24 * time.Hour

// ErrNoPin: the pin has expired, or was removed.
var ErrNoPin = errors.New("the job's pin, which protects its files from removal, is gone")

func pinName(name string) string { return path.Join(pinsFolder, name+jsonSuffix) }

// Pin makes everything stay that the folder holds now, up to Unpin or for PinFor. name is the job's; a pin of that name that is there
// already is as good. backups are those that the job reads.
func (s *Store) Pin(ctx context.Context, name, why string, backups ...manifest.ID) error {
	now := time.Now()
	data, err := manifest.Encode(&manifest.Pin{
		Format: manifest.Format, Name: name, Why: why, Backups: backups,
		CreatedUnixMs: now.UnixMilli(), ExpiresUnixMs: now.Add(PinFor).UnixMilli(),
	})
	if err != nil {
		return err
	}
	if _, err = s.files.Create(ctx, pinName(name), blob.Bytes(data)); errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// Rely pins a backup under a job's name and then reads its manifest, so that everything it names stays until Unpin. Without a backup of
// that ID no pin is left.
func (s *Store) Rely(ctx context.Context, name, why string, id manifest.ID) (*manifest.Manifest, error) {
	if err := s.Pin(ctx, name, why, id); err != nil {
		return nil, err
	}
	m, err := s.Manifest(ctx, id)
	if err != nil {
		return nil, errors.Join(err, s.Unpin(ctx, name))
	}
	return m, nil
}

// Unpin ends a pin. One that is gone is a success.
func (s *Store) Unpin(ctx context.Context, name string) error {
	err := s.files.Remove(ctx, pinName(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// under returns a context that ends with the pin. The error is ErrNoPin if it is gone.
func (s *Store) under(ctx context.Context, name string) (context.Context, context.CancelFunc, error) {
	var pin manifest.Pin
	err := s.read(ctx, pinName(name), smallBytes, &pin)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%s: %w: nothing may be written without it; check that all nodes have the same folder mounted",
			s.address(pinName(name)), ErrNoPin)
	}
	if err != nil {
		return nil, nil, err
	}
	expires := time.UnixMilli(pin.ExpiresUnixMs)
	if !time.Now().Before(expires) {
		return nil, nil, fmt.Errorf("%s: %w: it expired at %s", s.address(pinName(name)), ErrNoPin, expires.UTC().Format(time.RFC3339))
	}
	ctx, cancel := context.WithDeadlineCause(ctx, expires, ErrNoPin)
	return ctx, cancel, nil
}
