package s3

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"slices"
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
			needed, err := s.headNeeded(ctx, name)
			if errors.Is(err, fs.ErrNotExist) {
				return cmp.Or(s.extendHidden(ctx, name, until), err)
			}
			for _, version := range needed {
				if err == nil && lockOf(version).Before(until) {
					err = s.extend(ctx, name, version, until)
				}
			}
			return err
		})
	})
}

// extendHidden extends the lock of a file that a delete has hidden, because views still read it.
func (s *Store) extendHidden(ctx context.Context, name string, until time.Time) error {
	h, err := s.historyOf(ctx, name, endOfTime)
	if err != nil {
		return err
	}
	for _, id := range h.needed() {
		version, err := s.headOf(ctx, name, &id)
		if err == nil && !lockOf(version).IsZero() && lockOf(version).Before(until) {
			err = s.extend(ctx, name, version, until)
		}
		if err != nil {
			return err
		}
	}
	return nil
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
		_, err := c.PutObjectRetention(ctx, in, withMD5)
		return err
	})
	if err == nil {
		return nil
	}
	// Another node may have locked it for longer meanwhile, and servers differ in how they refuse that.
	if now, failed := s.headOf(ctx, name, object.VersionId); failed == nil && !lockOf(now).Before(until) {
		return nil
	}
	return err
}

// LockedUntil implements blob.Locker. Without s3:GetObjectRetention, the server shows no lock.
func (s *Store) LockedUntil(ctx context.Context, name string) (until time.Time, err error) {
	err = s.run(ctx, "get the lock of", name, s.checkName(name), func(ctx context.Context) error {
		return s.repeat(ctx, call{op: "get the lock of", name: name}, func() error {
			needed, err := s.headNeeded(ctx, name)
			if err == nil {
				until = lockOf(slices.MinFunc(needed, func(a, b *sdk.HeadObjectOutput) int { return lockOf(a).Compare(lockOf(b)) }))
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

// Recreated implements blob.Locker by the tokens of O2, which a copy of a version keeps.
func (s *Store) Recreated(ctx context.Context, name string) (again bool, err error) {
	err = s.run(ctx, "list the versions of", name, s.checkName(name), func(ctx context.Context) error {
		return s.repeat(ctx, call{op: "list the versions of", name: name}, func() error {
			needed, err := s.headNeeded(ctx, name)
			again = err == nil && tokenOf(needed[0]) != tokenOf(needed[len(needed)-1])
			if again {
				again, err = s.differ(ctx, name, needed[0], needed[len(needed)-1])
			}
			return err
		})
	})
	return again, err
}

// differ compares the contents of two versions. Their ETags do not tell if the server encrypts.
func (s *Store) differ(ctx context.Context, name string, a, b *sdk.HeadObjectOutput) (bool, error) {
	var sums [2]string
	for i, version := range []*string{a.VersionId, b.VersionId} {
		err := s.once(ctx, "s3:GetObjectVersion", func(c *session) error {
			got, err := c.GetObject(ctx, &sdk.GetObjectInput{Bucket: &s.bucket, Key: s.key(name), VersionId: version})
			if err != nil {
				return err
			}
			sum := sha256.New()
			_, err = io.Copy(sum, got.Body)
			sums[i] = string(sum.Sum(nil))
			return cmp.Or(err, got.Body.Close())
		})
		if err != nil {
			return false, err
		}
	}
	return sums[0] != sums[1], nil
}

// headNeeded is head for the versions that a view depends on, the original first (O7). The current one
// may be damage that was put over them, and a lock on that would protect nothing.
func (s *Store) headNeeded(ctx context.Context, name string) (needed []*sdk.HeadObjectOutput, _ error) {
	current, err := s.head(ctx, name)
	if err != nil {
		return nil, err
	} else if !s.asOf.IsZero() || aws.ToString(current.VersionId) == "" { // the bucket has no versions
		return append(needed, current), nil
	}
	h, err := s.historyOf(ctx, name, endOfTime)
	if err != nil {
		return nil, err
	}
	for _, id := range h.needed() {
		version := current
		if id != *current.VersionId {
			if version, err = s.headOf(ctx, name, &id); err != nil {
				return nil, err
			}
		}
		needed = append(needed, version)
	}
	return needed, nil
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
