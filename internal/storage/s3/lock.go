package s3

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pegasuskv/pegasus/core/blob"
)

var _ blob.Locker = (*Store)(nil)

// Lock implements blob.Locker with Object Lock in compliance mode. Governance mode would leave a
// permission that undoes it.
func (s *Store) Lock(ctx context.Context, name string, until time.Time) error {
	return s.run(ctx, "lock", name, cmp.Or(s.checkName(name), s.checkWritable()), func(ctx context.Context) error {
		return s.repeat(ctx, call{op: "lock", name: name}, func() error {
			now, err := s.headOriginal(ctx, name)
			if err != nil || !lockOf(now).Before(until) {
				return err
			}
			return s.extend(ctx, name, now, until)
		})
	})
}

func (s *Store) extend(ctx context.Context, name string, object *sdk.HeadObjectOutput, until time.Time) error {
	action, in := lockAction, &sdk.PutObjectRetentionInput{
		Bucket: &s.bucket, Key: s.key(name), VersionId: object.VersionId,
		Retention: &types.ObjectLockRetention{Mode: types.ObjectLockRetentionModeCompliance, RetainUntilDate: &until},
	}
	if object.ObjectLockMode == types.ObjectLockModeGovernance { // by the bucket's default; MinIO changes the mode only so
		action, in.BypassGovernanceRetention = action+" and s3:BypassGovernanceRetention", aws.Bool(true)
		if aws.ToTime(object.ObjectLockRetainUntilDate).After(until) {
			in.Retention.RetainUntilDate = object.ObjectLockRetainUntilDate
		}
	}
	err := s.once(ctx, action, func(c *session) error {
		_, err := c.PutObjectRetention(ctx, in)
		return err
	})
	if err == nil {
		return nil
	}
	// Another node may have locked it for longer meanwhile, and servers differ in how they refuse that.
	if now, failed := s.headOriginal(ctx, name); failed == nil && !lockOf(now).Before(until) {
		return nil
	}
	return err
}

// LockedUntil implements blob.Locker. Without s3:GetObjectRetention, the server shows no lock.
func (s *Store) LockedUntil(ctx context.Context, name string) (until time.Time, err error) {
	err = s.run(ctx, "get the lock of", name, s.checkName(name), func(ctx context.Context) error {
		return s.repeat(ctx, call{op: "get the lock of", name: name}, func() error {
			object, err := s.headOriginal(ctx, name)
			if err == nil {
				until = lockOf(object)
			} else if errors.Is(err, fs.ErrPermission) { // credentials that are not meant for locks cannot list versions
				if current, failed := s.head(ctx, name); failed == nil && lockOf(current).IsZero() {
					return nil
				}
			}
			return err
		})
	})
	return until, err
}

// headOriginal is head for the version that a view reads (O7). The current one may be damage that was
// put over it, and a lock on that would protect nothing.
func (s *Store) headOriginal(ctx context.Context, name string) (*sdk.HeadObjectOutput, error) {
	current, err := s.head(ctx, name)
	if err != nil || !s.asOf.IsZero() || aws.ToString(current.VersionId) == "" { // the bucket has no versions
		return current, err
	}
	version, err := s.original(ctx, name, endOfTime)
	if err != nil || aws.ToString(version) == *current.VersionId {
		return current, err
	}
	return s.headOf(ctx, name, version)
}

var endOfTime = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

func lockOf(object *sdk.HeadObjectOutput) time.Time {
	if object.ObjectLockMode != types.ObjectLockModeCompliance {
		return time.Time{}
	}
	return aws.ToTime(object.ObjectLockRetainUntilDate)
}

// lock returns the fields of a request that creates the object.
func (w *write) lock() (types.ObjectLockMode, *time.Time) {
	if w.lockUntil.IsZero() {
		return "", nil
	}
	return types.ObjectLockModeCompliance, &w.lockUntil
}
