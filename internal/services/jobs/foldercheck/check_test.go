package foldercheck

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// faulty is local storage in which some calls fail.
type faulty struct {
	*remote.Storage
	create, remove error
	hang           chan struct{}
}

type faultyFolder struct {
	blob.Store
	faults faulty
}

func (f faulty) Open(ctx context.Context, url string, log *slog.Logger) (blob.Store, error) {
	if f.hang != nil {
		<-f.hang
		return nil, fs.ErrPermission
	}
	files, err := f.Storage.Open(ctx, url, log)
	return faultyFolder{files, f}, err
}

func (f faultyFolder) Create(ctx context.Context, name string, content blob.Content) (blob.Info, error) {
	info, err := f.Store.Create(ctx, name, content)
	return info, cmp.Or(f.faults.create, err)
}
func (f faultyFolder) Remove(context.Context, string) error { return f.faults.remove }
func (f faultyFolder) Destroy(ctx context.Context) error    { return remote.Destroy(ctx, f.Store) }

func TestOnlyWhatCannotPassIsRefused(t *testing.T) {
	hang, writes := make(chan struct{}), Use{Writes: true}
	defer close(hang)
	for name, c := range map[string]struct {
		use     Use
		storage faulty
		refused bool
	}{
		"new":                   {use: writes},
		"denied":                {writes, faulty{create: fs.ErrPermission}, true},
		"without hard links":    {writes, faulty{create: errors.ErrUnsupported}, true},
		"below a file":          {use: Use{URL: "/file", Writes: true}, refused: true},
		"down":                  {writes, faulty{create: blob.ErrUnavailable}, false},
		"full":                  {writes, faulty{create: blob.ErrFull}, false},
		"hung":                  {writes, faulty{hang: hang}, false},
		"unmounted":             {Use{Writes: true, Known: "used/1"}, faulty{create: fs.ErrPermission}, false},
		"append-only":           {writes, faulty{remove: fs.ErrPermission}, false},
		"append-only retention": {Use{Writes: true, Removes: true}, faulty{remove: fs.ErrPermission}, true},
		"lock":                  {use: Use{Writes: true, Lock: 3600}, refused: true},
		"missing origin":        {use: Use{Origin: true}, refused: true},
		"read later":            {},
	} {
		dir, patience := t.TempDir(), time.Minute
		testenv.Must(t, os.WriteFile(dir+"/file", nil, 0o644))
		if c.use.URL, c.storage.Storage = "file://"+dir+c.use.URL+"/a/b", remote.Default(); c.storage.hang != nil {
			patience = 10 * time.Millisecond
		}
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		checker := Checker{Storage: c.storage, Allowed: func(context.Context, Use) error { return nil }, Logger: slog.New(slog.DiscardHandler)}
		_, err := checker.Check(ctx, c.use)
		cancel()
		if left, _ := os.ReadDir(dir); (err != nil) != c.refused || len(left) != 1 {
			t.Errorf("%s: got %v, and the folder has %v", name, err, left)
		}
	}
}
