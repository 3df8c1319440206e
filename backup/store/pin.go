package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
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
	if err = layout.Create(ctx, s.folder.files, pinName(name), blob.Bytes(data)); errors.Is(err, fs.ErrExist) {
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

// Unpin ends a pin, and records the objects that its job has left behind. A pin that is gone is a success.
func (s *Store) Unpin(ctx context.Context, name string) error {
	info, err := s.folder.files.Stat(ctx, pinName(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	r, pin := &removal{Of: info.Name}, new(manifest.Pin)
	if s.folder.read(ctx, info.Name, smallBytes, pin) != nil || len(pin.Backups) == 0 { // a reader stores nothing
		if r.Objects, err = s.leftSince(ctx, info.Modified); errors.Is(err, blob.ErrUnavailable) {
			return err // after any other error, they become orphans
		}
	}
	return s.discard(ctx, r, info.Name)
}

// DropPin is Unpin for a job that has committed or kept all that it has stored. It lists no objects.
func (s *Store) DropPin(ctx context.Context, name string) error {
	return s.folder.remove(ctx, pinName(name))
}

// leftSince returns the objects that were stored during the life of a pin, and that nothing has named since.
func (s *Store) leftSince(ctx context.Context, pinned time.Time) (objects []string, _ error) {
	all, err := s.Inventory(ctx)
	if err != nil {
		return nil, err
	}
	w := newSweep(s, true)
	if err := w.readNeeds(ctx, pinned); err != nil {
		return nil, err
	}
	for object, info := range all {
		_, stray := manifest.CheckObject(object)
		if age := info.Modified.Sub(pinned); stray == nil && age >= 0 && age <= PinFor+pinSlack && !w.needed[object] {
			objects = append(objects, object)
		}
	}
	return objects, nil
}

// Pins returns the pins that hold: those that have expired are left out.
func (s *Store) Pins(ctx context.Context) (pins []manifest.Pin, _ error) {
	files, err := s.pinFiles(ctx)
	for _, f := range files {
		if f.holds() {
			pins = append(pins, f.pin)
		}
	}
	return pins, err
}

// pinFile is a file with the name of a pin.
type pinFile struct {
	blob.Info
	pin manifest.Pin
	// invalid means that it is damaged or stray. It holds for as long as a job could, and is never removed.
	invalid bool
}

func (f *pinFile) holds() bool { return time.Since(time.UnixMilli(f.pin.ExpiresUnixMs)) < pinSlack }

func (s *Store) pinFiles(ctx context.Context) (all []pinFile, _ error) {
	for info, err := range s.List(ctx, pinsFolder) {
		if err != nil {
			return nil, err
		}
		f := pinFile{Info: info}
		if info.Bytes <= smallBytes {
			err = s.folder.read(ctx, info.Name, smallBytes, &f.pin)
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue // its job has ended meanwhile
		case err != nil && !errors.Is(err, manifest.ErrInvalid):
			return nil, err
		case err != nil || pinName(f.pin.Name) != info.Name:
			s.folder.strays.add(info.Name)
			f.invalid, f.pin = true, manifest.Pin{
				Format: manifest.Format, Name: strings.TrimSuffix(path.Base(info.Name), jsonSuffix), Why: "a damaged pin, or a stray file",
				Backups: f.pin.Backups, CreatedUnixMs: info.Modified.UnixMilli(), ExpiresUnixMs: info.Modified.Add(PinFor).UnixMilli(),
			}
		}
		all = append(all, f)
	}
	return all, nil
}

// under returns a context that ends with the pin. The error is ErrNoPin if it is gone.
func (s *Store) under(ctx context.Context, name string) (context.Context, context.CancelFunc, error) {
	var pin manifest.Pin
	err := s.folder.read(ctx, pinName(name), smallBytes, &pin)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%s: %w: nothing may be written without it; check that all nodes have the same folder mounted",
			s.folder.address(pinName(name)), ErrNoPin)
	}
	if err != nil {
		return nil, nil, err
	}
	expires := time.UnixMilli(pin.ExpiresUnixMs)
	if !time.Now().Before(expires) {
		return nil, nil, fmt.Errorf("%s: %w: it expired at %s", s.folder.address(pinName(name)), ErrNoPin, expires.UTC().Format(time.RFC3339))
	}
	ctx, cancel := context.WithDeadlineCause(ctx, expires, ErrNoPin)
	return ctx, cancel, nil
}
