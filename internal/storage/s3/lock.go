package s3

import (
	"cmp"
	"context"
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
			now, err := s.head(ctx, name)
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
	if now, failed := s.head(ctx, name); failed == nil && !lockOf(now).Before(until) {
		return nil
	}
	return err
}

// LockedUntil implements blob.Locker. Without s3:GetObjectRetention, the server shows no lock.
func (s *Store) LockedUntil(ctx context.Context, name string) (until time.Time, err error) {
	err = s.run(ctx, "get the lock of", name, s.checkName(name), func(ctx context.Context) error {
		return s.repeat(ctx, call{op: "get the lock of", name: name}, func() error {
			object, err := s.head(ctx, name)
			if err == nil {
				until = lockOf(object)
			}
			return err
		})
	})
	return until, err
}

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
