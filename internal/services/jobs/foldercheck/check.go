// Package foldercheck tries a backup folder before a schedule, a log archive or a mirror is set to use it.
//
// It refuses only on an answer that waiting cannot change. A storage that is down, slow, full or
// unmounted passes, because settings must stay changeable during an outage.
package foldercheck

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
)

const (
	// within is well below the timeout of a client's request.
	within = 3 * time.Second
	// tidyWithin is how long the removal of a probe may go on after that.
	tidyWithin = time.Minute
	// probeLock exceeds the clock skew that S3 accepts.
	probeLock = 20 * time.Minute
	probeName = "probe"
)

// Use is what a setting needs of a folder. Without any of the flags, it only reads, and at a later time.
type Use struct {
	URL         string
	Writes      bool
	Removes     bool  // it has a retention
	KeepSeconds int64 // its recovery window
	Lock        store.LockPeriod
	// Origin says that the folder must exist already, and be this cluster's.
	Origin bool
	// Known is the identity of the folder that the cluster has used at the URL, or "". Anything else
	// that is found there is an outage.
	Known string
}

// Storage is remote.Storage.
type Storage interface {
	Open(ctx context.Context, url string, logger *slog.Logger) (blob.Store, error)
	OpenExisting(ctx context.Context, url string, logger *slog.Logger) (blob.Store, error)
}

// Checker checks with a node's own access. All fields are required.
type Checker struct {
	Storage     Storage
	ClusterUUID string
	// Allowed says why the node's own rules forbid a use.
	Allowed func(context.Context, Use) error
	Logger  *slog.Logger
}

// mistake is an error that the checker itself has found to be permanent.
type mistake struct{ error }

func (m mistake) Unwrap() error { return m.error }

// permanent reports whether an error stays until somebody changes the setting or the storage.
func permanent(err error) bool {
	_, found := errors.AsType[mistake](err)
	return found || !errors.Is(err, blob.ErrUnavailable) && slices.ContainsFunc(
		[]error{fs.ErrPermission, errors.ErrUnsupported, store.ErrForeign, s3.ErrNoBucket, syscall.ENOTDIR},
		func(kind error) bool { return errors.Is(err, kind) })
}

// Check returns why a use can never work, or else the folder's identity if it has one and has answered.
// It neither creates nor claims the folder.
func (c *Checker) Check(ctx context.Context, u Use) (identity string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	type answer struct {
		identity string
		err      error
	}
	answers := make(chan answer, 1)
	go func() { // a call to a hung mount ignores ctx, and is left to end by itself
		identity, err := c.try(ctx, u)
		answers <- answer{identity, err}
	}()
	var a answer
	select {
	case a = <-answers:
	case <-ctx.Done():
		a.err = context.Cause(ctx)
	}
	if a.err == nil || permanent(a.err) {
		return a.identity, a.err
	}
	c.Logger.Warn("a backup folder cannot be checked now", "folder", blob.WithoutPassword(u.URL), "error", a.err)
	return a.identity, nil
}

func (c *Checker) try(ctx context.Context, u Use) (identity string, err error) {
	err = remote.Check(u.URL)
	if u.Writes {
		err = cmp.Or(remote.CheckWritable(u.URL), u.Lock.Check(u.URL))
	}
	if err == nil {
		err = c.Allowed(ctx, u)
	}
	if err != nil {
		return "", mistake{err}
	}
	var s *store.Store
	files, err := c.Storage.OpenExisting(ctx, u.URL, nil)
	if err == nil {
		defer files.Close() // nothing is written through it
		if s, err = store.Open(ctx, files); err == nil {
			identity = s.Identity()
		}
	}
	absent := !permanent(err) && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, store.ErrNoStore))
	switch {
	case err != nil && !absent:
		return "", err
	case u.Known != "" && identity != u.Known:
		return "", store.ErrNotMounted
	case absent && u.Origin:
		return "", mistake{fmt.Errorf("%w; a folder exists from its first backup on", err)}
	case !absent && (u.Writes || u.Origin) && s.Root().ClusterUUID != c.ClusterUUID:
		return "", fmt.Errorf("%s: %w, %s (%s): choose another folder", s, store.ErrForeign, s.Root().ClusterName, s.Root().ClusterUUID)
	case !u.Writes:
		return identity, nil
	case !absent && u.Lock != 0:
		if err := s.CheckFirstUse(ctx); err != nil {
			return identity, err
		}
	}
	if err := c.probe(ctx, u); err != nil {
		return identity, fmt.Errorf("a test file for %s failed, so correct the storage or choose another folder: %w", u.URL, err)
	}
	return identity, nil
}

// probe does to a file in a hidden folder what a use would do.
func (c *Checker) probe(ctx context.Context, u Use) error {
	files, err := c.Storage.Open(ctx, c.existing(ctx, u.URL)+"/.check-"+strings.ToLower(rand.Text()[:8]), nil)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tidyWithin)
		defer cancel()
		_ = errors.Join(remote.Destroy(ctx, files), files.Close()) // no reader sees what is left
	}()
	if _, err = files.Create(ctx, probeName, blob.Bytes([]byte("Pegasus tests its access with this file.\n"))); err == nil {
		_, err = blob.ReadAll(ctx, files, probeName, 1<<10)
	}
	if locker := blob.LockerOf(files); err == nil && u.Lock != 0 && locker != nil {
		err = tryLock(ctx, locker, u.Lock)
	}
	if bucket, is := blob.LockerOf(files).(*s3.Store); is && err == nil && u.KeepSeconds > 0 {
		err = checkExpiry(ctx, bucket, u.KeepSeconds)
	}
	if err == nil && u.Removes {
		err = files.Remove(ctx, probeName)
	}
	return err
}

// existing returns a folder, or else its nearest parent that exists. S3 has no folders to create.
func (c *Checker) existing(ctx context.Context, folder string) string {
	folder = strings.TrimRight(folder, "/")
	for !strings.HasPrefix(folder, s3.Scheme) && strings.Count(folder, "/") > len("//") {
		files, err := c.Storage.OpenExisting(ctx, folder, nil)
		if err == nil {
			_ = files.Close() // nothing was written
		}
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
		folder = folder[:strings.LastIndex(folder, "/")]
	}
	return folder
}

func tryLock(ctx context.Context, locker blob.Locker, period store.LockPeriod) error {
	err := locker.Lock(ctx, probeName, time.Now().Add(probeLock).Truncate(time.Second))
	if errors.Is(err, fs.ErrPermission) { // a bucket's policy may demand a minimum period
		err = locker.Lock(ctx, probeName, period.Until(time.Now()))
	}
	if err != nil {
		return err
	}
	until, err := locker.LockedUntil(ctx, probeName)
	if err == nil && until.IsZero() {
		err = fmt.Errorf("%w: the server accepted a lock, and does not show it: allow s3:GetObjectRetention", errors.ErrUnsupported)
	}
	return err
}

// checkExpiry finds a lifecycle rule for the whole folder. The statuses find those for some of its files.
func checkExpiry(ctx context.Context, files *s3.Store, keepSeconds int64) error {
	e, err := files.ExpiryOf(ctx, probeName)
	if lasts := e.At.Sub(e.Stored); err == nil && !e.At.IsZero() && lasts.Seconds() < float64(keepSeconds) {
		return mistake{fmt.Errorf("the bucket's lifecycle rule %q deletes it after %.0f hours, which is less than --keep-for", e.Rule, lasts.Hours())}
	}
	return err
}
