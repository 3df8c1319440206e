package webhdfs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/basics/dirowner"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	firstWait, maxWait = 50 * time.Millisecond, 5 * time.Second
	// minAttempts are made also when they take longer than RetryFor, and on damaged bytes.
	minAttempts = 3
)

// Store is a folder of HDFS.
type Store struct {
	opts        Options
	cluster     *cluster
	root, shown string
	life        context.Context // ends with Close
	end         context.CancelFunc

	stale        sync.Once   // removes what dead processes have left
	hasTemporary atomic.Bool // the folder of temporary files is known to exist

	mu     sync.Mutex     // orders the start of a call and Close
	active sync.WaitGroup // calls, and what cleans up after them
}

var (
	_ blob.Store          = (*Store)(nil)
	_ blob.Renamer        = (*Store)(nil)
	_ blob.TemporaryStore = (*Store)(nil)
)

// Open makes the folder if it is missing, unless it must exist. It tries once, so that a wrong address
// or login shows at once.
func Open(ctx context.Context, opts Options) (*Store, error) {
	a, root, shown, err := opts.resolve()
	if err != nil {
		return nil, fmt.Errorf("open remote storage: %w", err)
	}
	opts.RetryFor, opts.Logger = cmp.Or(opts.RetryFor, 2*time.Minute), cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	s := &Store{opts: opts, cluster: join(a), root: root, shown: shown}
	s.life, s.end = context.WithCancel(context.Background())
	found, err := s.status(ctx, root)
	if errors.Is(err, fs.ErrNotExist) && !opts.MustExist {
		err = s.mkdirs(ctx, root, dirowner.Private)
	} else if err == nil && !found.isFolder() {
		err = fmt.Errorf("%w: it is a file", fs.ErrExist)
	}
	if err == nil {
		return s, nil
	}
	_ = s.Close()
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	} else if !lasting(err) {
		err = fmt.Errorf("%w: %w", blob.ErrUnavailable, err)
	}
	return nil, fmt.Errorf("open remote storage %s: %w", shown, err)
}

func (s *Store) String() string { return s.shown }

// Close ends every call, and waits for what cleans up after them: a CallTimeout at most.
func (s *Store) Close() error {
	s.mu.Lock()
	first := s.life.Err() == nil
	s.end()
	s.mu.Unlock()
	s.active.Wait()
	if first {
		s.cluster.leave()
	}
	return nil
}

func (s *Store) path(name string) string { return path.Join(s.root, name) }

func (s *Store) failed(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: s.shown + "/" + name, Err: err}
}

// bound returns a context that also ends with the store.
func (s *Store) bound(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.life, func() { cancel(fs.ErrClosed) })
	return ctx, func() { stop(); cancel(fs.ErrClosed) }
}

// do runs one call of the store, unless its arguments are invalid, and repeats attempt as retry does.
func (s *Store) do(ctx context.Context, op, name string, invalid error, attempt func(context.Context) error) error {
	s.mu.Lock()
	err := cmp.Or(context.Cause(ctx), invalid)
	if err == nil && s.life.Err() != nil {
		err = fs.ErrClosed
	} else if err == nil {
		s.active.Add(1)
		defer s.active.Done()
	}
	s.mu.Unlock()
	if err == nil {
		ctx, cancel := s.bound(ctx)
		defer cancel()
		err = s.retry(ctx, op, name, attempt)
	}
	return s.failed(op, name, err)
}

// final is an error that ends the attempts, whatever it wraps.
type final struct{ error }

func (f final) Unwrap() error { return f.error }

// lasting reports whether another attempt would fail in the same way.
func lasting(err error) bool {
	_, is := errors.AsType[final](err)
	return is || slices.ContainsFunc([]error{fs.ErrExist, fs.ErrNotExist, fs.ErrPermission, fs.ErrInvalid, errors.ErrUnsupported, blob.ErrFull},
		func(kind error) bool { return errors.Is(err, kind) })
}

// retry repeats an attempt until it succeeds, fails for good, or has failed for RetryFor.
func (s *Store) retry(ctx context.Context, op, name string, attempt func(context.Context) error) error {
	var start time.Time // of the first failure: the attempt before it may have made progress for hours
	for n := 1; ; n++ {
		err := attempt(ctx)
		if n == 1 {
			start = time.Now()
		}
		switch {
		case err != nil && ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil || lasting(err):
			if n > 1 && !errors.Is(err, blob.ErrUnavailable) {
				blob.ReportRetry(ctx, nil)
			}
			return err
		case n >= minAttempts && errors.Is(err, blob.ErrCorrupt):
			return err
		case n >= minAttempts && time.Since(start) > s.opts.RetryFor:
			return fmt.Errorf("%w: tried %d times in %v: %w", blob.ErrUnavailable, n, time.Since(start).Round(time.Second), err)
		}
		blob.ReportRetry(ctx, s.failed(op, name, err))
		s.opts.Logger.Warn("retrying a call to HDFS", "op", op, "file", s.shown+"/"+name, "attempt", n, "err", err)
		if err := retry.Sleep(ctx, retry.Jitter(retry.Nth(n, firstWait, maxWait))); err != nil {
			return err
		}
	}
}
