package blob

import (
	"context"
	"time"
)

// Locker is a Store that can keep a file's content from being destroyed, by anyone, until a time.
// Remove then only hides the file, and a view of the folder as of an earlier time still has it.
type Locker interface {
	// Lock extends a file's lock, and never shortens it. The error is errors.ErrUnsupported if the
	// storage is not set up for locks.
	Lock(ctx context.Context, name string, until time.Time) error
	// LockedUntil asks the storage. The time is zero for a file without a lock that binds everyone.
	LockedUntil(ctx context.Context, name string) (time.Time, error)
	// Recreated reports whether a file was removed and created with other content. A view still reads the first one.
	Recreated(ctx context.Context, name string) (bool, error)
}

// LockerOf returns the Locker that s is, or wraps by a method Unwrap() Store; otherwise nil.
func LockerOf(s Store) Locker {
	if wrapper, ok := s.(interface{ Unwrap() Store }); ok {
		return LockerOf(wrapper.Unwrap())
	}
	locker, _ := s.(Locker)
	return locker
}

type lockKey struct{}

// WithLock returns a context under which a Locker creates files that are locked from the start, which
// saves a request each. Other stores ignore it, and so does a Locker if until is zero.
func WithLock(ctx context.Context, until time.Time) context.Context {
	return context.WithValue(ctx, lockKey{}, until)
}

// LockOf returns the time of WithLock, or zero. It is for Locker implementations.
func LockOf(ctx context.Context) time.Time {
	until, _ := ctx.Value(lockKey{}).(time.Time)
	return until
}
