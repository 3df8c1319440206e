package mirror

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	openWithin = 30 * time.Minute
	forever    = 100 * 365 * 24 * time.Hour
	// recheckEvery is how often all of both folders is compared, which repairs the mirror.
	recheckEvery = time.Hour
	// restFactor times the duration of a listing passes before the next, so a large one is repeated less often.
	restFactor = 2
	// unpinWithin is how long a cancelled job tries to remove its pins. They expire by themselves.
	unpinWithin = 10 * time.Second
	burstBytes  = 1 << 20
)

// Open opens the folder at a URL. The caller closes it.
type Open func(ctx context.Context, url string) (blob.Store, error)

// Worker does the jobs of kind Kind. All fields but Key are required.
type Worker struct {
	// OpenOrigin and Reopen fail for a folder that does not exist, and Create makes it.
	OpenOrigin, Create, Reopen Open
	Self                       func() (manifest.Cluster, error)
	Key                        *store.Key
	// Backups tells retention about the live tables.
	Backups *create.Worker
	// Writer names what writes to a folder beside a job, or is "". The identity, if known, finds the
	// folder under other URLs.
	Writer func(url, identity, job string) string
	// Stored records that a folder with an identity has got a backup.
	Stored func(ctx context.Context, url, identity string) error
	// Meter is the node's limit for backups.
	Meter  blob.Meter
	Logger *slog.Logger
}

var _ job.Worker = (*Worker)(nil)

// Check implements job.Worker.
func (w *Worker) Check(raw json.RawMessage) error {
	var spec Spec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return fmt.Errorf("read the mirror's spec: %w", err)
	}
	return spec.Check()
}

// run is one run of a job.
type run struct {
	*Worker
	h      *job.Handle
	spec   Spec
	folder string // the mirror's identity, "" = a new one may be created
	meter  blob.Meter

	horizon atomic.Pointer[archive.Horizon] // nil until the backups were surveyed

	mu       sync.Mutex // guards troubles
	troubles [2]error   // of the log and of the backups
}

func (w *Worker) begin(h *job.Handle) *run {
	spec, _ := SpecOf(Kind, h.Spec()) // it was checked
	r := &run{Worker: w, h: h, spec: spec, folder: cmp.Or(FolderOf(h.Data()), spec.Folder), meter: w.Meter}
	if spec.BytesPerSecond != 0 {
		r.meter = blob.Meter{WriteLimit: rate.NewLimiter(rate.Limit(spec.BytesPerSecond), burstBytes)}
	}
	return r
}

// Run implements job.Worker. Once it has started, it only ends with ctx.
func (w *Worker) Run(ctx context.Context, h *job.Handle) error {
	r := w.begin(h)
	if len(h.Data()) == 0 {
		if err := r.start(ctx); err != nil {
			return err
		}
	}
	for r.report(ctx, 0, r.withFolders(ctx, func(m, _ store.Mirror) error { return r.prepare(ctx, m) })) != nil {
		if err := retry.Sleep(ctx, min(r.spec.Every(), DefaultEvery)); err != nil {
			return err
		}
	}
	var loops sync.WaitGroup
	for i, loop := range []func(ctx context.Context, m, metered store.Mirror) error{r.followLog, r.followBackups} {
		loops.Go(func() {
			for ctx.Err() == nil {
				inner := blob.OnRetry(ctx, func(err error) { _ = r.report(ctx, i, err) })
				_ = r.report(ctx, i, r.withFolders(inner, func(m, metered store.Mirror) error { return loop(inner, m, metered) }))
				_ = retry.Sleep(ctx, min(r.spec.Every(), DefaultEvery))
			}
		})
	}
	loops.Wait()
	return context.Cause(ctx)
}

// prepare removes the pins of earlier runs, and names the mirror in both folders, where that outlives the cluster.
func (r *run) prepare(ctx context.Context, m store.Mirror) error {
	err := errors.Join(m.From.NoteMirror(ctx, r.spec.To), m.To.NoteMirror(ctx, r.spec.To))
	if err != nil && ctx.Err() == nil { // a full origin must still be copied
		r.Logger.Warn("cannot record a mirror in its folders", "from", r.spec.From, "to", r.spec.To, "error", err)
	}
	return m.Unpin(ctx)
}

// start fails for a mistake in the spec. A mirror that was there before may be away for now.
func (r *run) start(ctx context.Context) error {
	if err := r.h.Enter(ctx, "opening", openWithin, "opening "+r.spec.From+" and "+r.spec.To, nil); err != nil {
		return err
	}
	if err := r.checkWriter(); err != nil {
		return err
	}
	err := r.withFolders(blob.OnRetry(ctx, r.h.Retrying), func(m, _ store.Mirror) error {
		r.folder = m.To.Identity()
		return nil
	})
	if err != nil && (r.spec.Folder == "" || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, fs.ErrPermission)) {
		return err
	}
	if err := r.checkWriter(); err != nil { // now with the identity
		return err
	}
	why, data := "comparing the folders", saved{Folder: r.folder}
	if err != nil {
		why, data.Away = "waiting for the folders: "+err.Error(), err.Error()
	}
	return r.h.Enter(ctx, Running, forever, why, data)
}

func (r *run) checkWriter() error { return r.spec.CheckWriter(r.Writer(r.spec.To, r.folder, r.h.ID())) }

// report shows what a loop is retrying, nil for nothing, and returns it.
func (r *run) report(ctx context.Context, loop int, err error) error {
	if ctx.Err() != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil && r.troubles[loop] == nil {
		r.Logger.Warn("a mirror cannot copy everything", "job", r.h.ID(), "from", r.spec.From, "to", r.spec.To, "error", err)
	}
	r.troubles[loop] = err
	r.h.Retrying(cmp.Or(r.troubles[0], r.troubles[1]))
	return err
}

// withFolders opens both folders. metered writes within the rate limit.
func (r *run) withFolders(ctx context.Context, fn func(m, metered store.Mirror) error) (err error) {
	self, err := r.Self()
	if err != nil {
		return err
	}
	origin, err := r.OpenOrigin(ctx, r.spec.From)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("open the origin: %w; a folder exists from its first backup on", err)
	} else if err != nil {
		return fmt.Errorf("open the origin: %w", err)
	}
	defer origin.Close() // only pins and notes are written
	from, err := store.Open(ctx, origin)
	if err == nil && from.Root().ClusterUUID != self.UUID {
		err = fmt.Errorf("%s: %w, %s: a cluster mirrors only its own folders", from, store.ErrForeign, from.Root().ClusterName)
	}
	if err != nil {
		return fmt.Errorf("open the origin: %w", err)
	}
	files, to, err := r.openMirror(ctx, self)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, files.Close()) }()
	if err := r.spec.CheckDistinct(from.Identity(), to.Identity()); err != nil {
		return err
	}
	limited, err := store.Reopen(ctx, blob.Metered(files, r.meter), to.Identity())
	if err != nil {
		return err
	}
	m := store.Mirror{From: from.WithKey(r.Key), To: to.WithKey(r.Key), Lock: r.spec.Lock, Pin: pinPrefix(r.spec.To)}
	metered := m
	metered.To = limited.WithKey(r.Key)
	return fn(m, metered)
}

func (r *run) openMirror(ctx context.Context, self manifest.Cluster) (files blob.Store, to *store.Store, err error) {
	if r.folder == "" {
		if files, err = r.Create(ctx, r.spec.To); err == nil {
			to, err = store.Create(ctx, files, self)
		}
	} else if files, err = r.Reopen(ctx, r.spec.To); err == nil {
		to, err = store.Reopen(ctx, files, r.folder)
	}
	if err == nil && r.spec.Lock != 0 {
		err = to.LockRoot(ctx, r.spec.Lock.Until(time.Now()))
	}
	if errors.Is(err, store.ErrNotMounted) {
		err = fmt.Errorf("%w; mount it again, or accept a new folder there with pegasus backup mirror start --new-folder", err)
	}
	if err != nil && files != nil {
		err = errors.Join(err, files.Close())
	}
	return files, to, err
}

// pinPrefix is the same for all jobs that mirror to a folder, so that each cleans up after the last.
func pinPrefix(to string) string {
	sum := sha256.Sum256([]byte(to))
	return fmt.Sprintf("mirror-%x-", sum[:4])
}

// recognizers notice that either folder was unmounted or replaced.
type recognizers struct{ from, to store.Recognizer }

func (c *recognizers) check(ctx context.Context, m *store.Mirror) error {
	if err := c.from.Check(ctx, m.From); err != nil {
		return fmt.Errorf("open the origin: %w", err)
	}
	return c.to.Check(ctx, m.To)
}

// followLog copies segments until a folder fails.
func (r *run) followLog(ctx context.Context, m, metered store.Mirror) error {
	f := archive.NewFollower(m, metered)
	defer f.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var present recognizers
	var compared *archive.Horizon
	for {
		began, horizon := time.Now(), r.horizon.Load()
		pause := min(r.spec.Every(), time.Second/4)
		if horizon != nil {
			if horizon != compared { // each survey makes a new one
				f.Recheck()
				compared = horizon
			}
			if err := present.check(ctx, &m); err != nil {
				return err
			}
			if err := f.Pass(ctx, horizon); err != nil {
				return err
			}
			_ = r.report(ctx, 0, f.Err())
			pause = max(r.spec.Every(), restFactor*time.Since(began))
		}
		if err := retry.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// Undo implements job.Worker. The mirror stays as it is.
func (w *Worker) Undo(ctx context.Context, h *job.Handle) error {
	r := w.begin(h)
	if len(h.Data()) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, unpinWithin)
	defer cancel()
	if err := r.withFolders(ctx, func(m, _ store.Mirror) error { return m.Unpin(ctx) }); err != nil {
		w.Logger.Info("cannot remove the pins of a mirror; they will expire", "job", h.ID(), "error", err)
	}
	return nil
}
