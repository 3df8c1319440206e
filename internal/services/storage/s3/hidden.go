package s3

import (
	"context"
	"errors"
	"iter"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pegasuskv/pegasus/core/blob"
)

// Original is the oldest version of a file (O7), and what had become of it at the time of a view.
type Original struct {
	blob.Info
	Deleted  time.Time // zero if the name was visible
	Replaced bool      // it has a later version

	id       *string
	archived bool
}

func (s *Store) originalOf(h *history) Original {
	v := h.original()
	o := Original{
		Info:     infoOf(strings.TrimPrefix(aws.ToString(v.Key), s.prefix), v.Size, v.LastModified),
		Replaced: len(h.versions) > 1, id: v.VersionId, archived: isArchive(string(v.StorageClass)),
	}
	if h.hidden() {
		o.Deleted = h.deleted
	}
	return o
}

// Present opens a view of a folder that includes every write so far, whatever this machine's clock says.
func (c *Client) Present(ctx context.Context, url string) (*Store, error) {
	f, err := parseURL(url, Existing)
	if err != nil {
		return nil, err
	}
	f.asOf = endOfTime
	return c.open(ctx, f, Existing, nil)
}

// Rescue lets Stat and Open of a view read the deleted files that want accepts. Call it before them.
func (s *Store) Rescue(want func(context.Context, Original) (bool, error)) { s.rescue = want }

// Originals is List for a view, and includes the deleted files. It leaves O5 to CheckReadable.
func (s *Store) Originals(ctx context.Context, folder string) iter.Seq2[Original, error] {
	return func(yield func(Original, error) bool) {
		err := s.run(ctx, "list", folder, blob.CheckFolder(folder), func(ctx context.Context) error {
			for h, err := range s.versions(ctx, call{op: "list", name: folder}, s.prefixOf(folder), s.asOf) {
				if err != nil {
					return err
				}
				if o := s.originalOf(h); isListed(o.Name) && !yield(o, nil) {
					break
				}
			}
			return nil
		})
		if err != nil {
			yield(Original{}, err)
		}
	}
}

// Original returns that of a file in a view, even if it was deleted.
func (s *Store) Original(ctx context.Context, name string) (o Original, err error) {
	err = s.run(ctx, "stat", name, s.checkName(name), func(ctx context.Context) error {
		h, err := s.historyOf(ctx, name, s.asOf)
		if err == nil {
			o = s.originalOf(h)
		}
		return err
	})
	return o, err
}

// CheckReadable fails with ErrArchived for a version in an archive tier (O5).
func (s *Store) CheckReadable(ctx context.Context, o Original) (err error) {
	if o.archived {
		_, err = s.Stat(ctx, o.Name)
	}
	return err
}

// Retention is a version's lock in compliance mode.
type Retention struct {
	Until  time.Time // zero if it never had one
	Active bool      // at the time of the view, by the server's clock
}

// RetentionOf asks for a version's lock. Unlike LockedUntil, it fails if it may not see locks, and with
// ErrNoLocks in a bucket that has none.
func (s *Store) RetentionOf(ctx context.Context, o Original) (r Retention, err error) {
	c := call{op: "get the lock of", name: o.Name, action: getLockAction}
	err = s.run(ctx, c.op, o.Name, nil, func(ctx context.Context) error {
		return s.do(ctx, c, func(c *session) error {
			out, err := c.GetObjectRetention(ctx, &sdk.GetObjectRetentionInput{Bucket: &s.bucket, Key: s.key(o.Name), VersionId: o.id})
			switch answerOf(err).code {
			case "NoSuchObjectLockConfiguration", "NoSuchVersion", "NoSuchKey":
				return nil
			case "NotImplemented":
				return ErrNoLocks
			}
			if err == nil && out.Retention != nil && out.Retention.Mode == types.ObjectLockRetentionModeCompliance {
				now, known := awsmiddleware.GetServerTime(out.ResultMetadata)
				if !known {
					now = time.Now()
				}
				r.Until = aws.ToTime(out.Retention.RetainUntilDate)
				r.Active = r.Until.After(s.asOf) || r.Until.After(now)
			}
			return err
		})
	})
	return r, err
}

// ErrNoLocks is the kind of errors.ErrUnsupported for a bucket without Object Lock.
var ErrNoLocks = final(errors.ErrUnsupported)

// Versioned reports whether a file was stored with versioning on. It needs only s3:GetObject.
func (s *Store) Versioned(ctx context.Context, name string) (bool, error) {
	out, err := s.metadata(ctx, name)
	return err == nil && aws.ToString(out.VersionId) != "", err
}

// metadata is head as a call of its own.
func (s *Store) metadata(ctx context.Context, name string) (out *sdk.HeadObjectOutput, err error) {
	err = s.run(ctx, "stat", name, s.checkName(name), func(ctx context.Context) error {
		return s.repeat(ctx, call{op: "stat", name: name}, func() (err error) {
			out, err = s.head(ctx, name)
			return err
		})
	})
	return out, err
}
