package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pegasuskv/pegasus/core/blob"
)

// Mode says what Open expects of a folder.
type Mode int

const (
	// Make accepts a folder without objects.
	Make Mode = iota
	// Existing makes such a folder an error, ErrEmpty.
	Existing
	// Foreign is Existing for files that other tools wrote. They may have any name, and the folder may
	// be a whole bucket.
	Foreign
)

// Store is a folder in a bucket.
type Store struct {
	folder
	client *Client
	mode   Mode
	logger *slog.Logger
	rescue func(context.Context, Original) (bool, error) // may be nil

	// Whether the server has refused a conditional write of each kind (O1).
	putProven, multipartProven atomic.Bool

	life context.Context // ends with Close
	end  context.CancelCauseFunc

	mu     sync.Mutex // guards closed
	closed bool
	active sync.WaitGroup // calls and their clean-up; grows only while not closed, or from within
}

var _ blob.Store = (*Store)(nil)

// Open opens s3://BUCKET/PATH. It lists the folder, so that a wrong bucket, region or key shows at
// once. logger hears of repeated requests, and may be nil.
func (c *Client) Open(ctx context.Context, url string, mode Mode, logger *slog.Logger) (*Store, error) {
	f, err := parseURL(url, mode)
	if err != nil {
		return nil, fmt.Errorf("open remote storage: %w", err)
	}
	return c.open(ctx, f, mode, logger)
}

func (c *Client) open(ctx context.Context, f folder, mode Mode, logger *slog.Logger) (_ *Store, err error) {
	f.bucket = cmp.Or(c.opts.Bucket, f.bucket)
	s := &Store{folder: f, client: c, mode: mode, logger: cmp.Or(logger, slog.New(slog.DiscardHandler))}
	if mode == Make {
		err = s.checkWritable()
	} else {
		err = s.checkPast()
	}
	if err != nil {
		return nil, fmt.Errorf("open remote storage %s: %w", s, err)
	}
	found, err := s.hasObject(ctx)
	if !found && mode != Make {
		err = ErrEmpty
	} else if err != nil && c.opts.Bucket != "" {
		err = fmt.Errorf("%w; this bucket's settings are in its entry of s3.buckets", err)
	}
	if err != nil {
		return nil, fmt.Errorf("open remote storage %s: %w", s, err)
	}
	s.life, s.end = context.WithCancelCause(context.Background())
	return s, nil
}

// hasObject counts the deleted objects of a view too.
func (s *Store) hasObject(ctx context.Context) (bool, error) {
	c := call{op: "open", action: listAction, impatient: true}
	if !s.asOf.IsZero() {
		for _, err := range s.versions(ctx, c, s.prefix, s.asOf) {
			return true, err
		}
		return false, nil
	}
	for _, err := range s.objects(ctx, c, s.prefix, 1) {
		return true, err
	}
	return false, nil
}

// Close ends every call, and waits for them and for the aborts of their uploads.
func (s *Store) Close() error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.end(fs.ErrClosed)
	s.active.Wait()
	return nil
}

// begin starts a call, unless check is an error. The context ends with the store, or when done is called.
func (s *Store) begin(ctx context.Context, check error) (_ context.Context, done func(), err error) {
	if err := cmp.Or(context.Cause(ctx), check); err != nil {
		return nil, nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, nil, fs.ErrClosed
	}
	s.active.Add(1)
	ctx, cancel := s.whileOpen(ctx)
	return ctx, func() { cancel(); s.active.Done() }, nil
}

func (s *Store) whileOpen(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.life, func() { cancel(fs.ErrClosed) })
	return ctx, func() { stop(); cancel(fs.ErrClosed) }
}

// run is begin for a call that ends when fn returns.
func (s *Store) run(ctx context.Context, op, name string, check error, fn func(context.Context) error) error {
	ctx, done, err := s.begin(ctx, check)
	if err == nil {
		defer done()
		err = fn(ctx)
	}
	return s.failed(op, name, err)
}

func (s *Store) checkName(name string) error {
	if s.mode == Foreign && name != "" {
		return s.checkLength(name)
	}
	return cmp.Or(blob.CheckName(name), s.checkLength(name))
}

func (s *Store) key(name string) *string { return aws.String(s.prefix + name) }

func (s *Store) address(name string) string { return strings.TrimSuffix(s.String()+"/"+name, "/") }

func (s *Store) failed(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: s.address(name), Err: err}
}

// infoOf drops fractions of a second, which only listings have, so that Stat and List agree.
func infoOf(name string, bytes *int64, modified *time.Time) blob.Info {
	return blob.Info{Name: name, Bytes: aws.ToInt64(bytes), Modified: aws.ToTime(modified).Truncate(time.Second)}
}

// Stat implements blob.Store.
func (s *Store) Stat(ctx context.Context, name string) (info blob.Info, err error) {
	err = s.run(ctx, "stat", name, s.checkName(name), func(ctx context.Context) error {
		info, err = s.stat(ctx, name)
		return err
	})
	return info, err
}

func (s *Store) stat(ctx context.Context, name string) (blob.Info, error) {
	var out *sdk.HeadObjectOutput
	err := s.repeat(ctx, call{op: "stat", name: name}, func() (err error) {
		out, err = s.head(ctx, name)
		return err
	})
	if err != nil {
		return blob.Info{}, err
	}
	restored := strings.Contains(aws.ToString(out.Restore), `ongoing-request="false"`)
	if (isArchive(string(out.StorageClass)) || out.ArchiveStatus != "") && !restored {
		return blob.Info{}, ErrArchived
	}
	return infoOf(name, out.ContentLength, out.LastModified), nil
}

func isArchive(class string) bool { return class == "GLACIER" || class == "DEEP_ARCHIVE" }

// head is one attempt to get an object's metadata.
func (s *Store) head(ctx context.Context, name string) (*sdk.HeadObjectOutput, error) {
	version, err := s.versionOf(ctx, name)
	if err != nil {
		return nil, err
	}
	return s.headOf(ctx, name, version)
}

// headOf is head for a version, or for the current one if that is nil.
func (s *Store) headOf(ctx context.Context, name string, version *string) (out *sdk.HeadObjectOutput, err error) {
	err = s.once(ctx, readAction(version), func(c *session) error {
		out, err = c.HeadObject(ctx, &sdk.HeadObjectInput{Bucket: &s.bucket, Key: s.key(name), VersionId: version})
		switch status := answerOf(err).status; {
		case status == http.StatusNotFound:
			return final(fs.ErrNotExist)
		case status == http.StatusServiceUnavailable:
			return fmt.Errorf("%w (%d)", errThrottled, status)
		case status < http.StatusMultipleChoices || status >= http.StatusInternalServerError:
			return err
		}
		// The answer to HEAD has no body, so it cannot tell expired credentials from a denial.
		got, why := c.GetObject(ctx, &sdk.GetObjectInput{Bucket: &s.bucket, Key: s.key(name), VersionId: version, Range: aws.String("bytes=0-0")})
		if why == nil {
			_ = got.Body.Close() // it was only read
		} else if answerOf(why).status != http.StatusRequestedRangeNotSatisfiable {
			return why
		}
		return fmt.Errorf("%s answered %v to HEAD, but not to GET", c.server(), answerOf(err))
	})
	return out, err
}

// Remove implements blob.Store. In a versioned bucket it only hides the object.
func (s *Store) Remove(ctx context.Context, name string) error {
	return s.run(ctx, "remove", name, cmp.Or(s.checkName(name), s.checkWritable()), func(ctx context.Context) error {
		var first *sdk.HeadObjectOutput
		return s.repeat(ctx, call{op: "remove", name: name}, func() error {
			// S3 does not report a missing object. And after a lost answer, the name may be another object's.
			now, err := s.head(ctx, name)
			switch {
			case first != nil && (errors.Is(err, fs.ErrNotExist) || err == nil && tokenOf(now) != tokenOf(first)):
				return nil
			case err != nil:
				return err
			}
			first = now
			return s.once(ctx, deleteAction, s.deletion(ctx, s.prefix+name))
		})
	})
}

func (s *Store) deletion(ctx context.Context, key string) request {
	return func(c *session) error {
		_, err := c.DeleteObject(ctx, &sdk.DeleteObjectInput{Bucket: &s.bucket, Key: &key})
		return err
	}
}

// Destroy removes every object of the folder, also the hidden ones.
func (s *Store) Destroy(ctx context.Context) error {
	return s.run(ctx, "remove", "", s.checkWritable(), func(ctx context.Context) error {
		for object, err := range s.objects(ctx, call{op: "list", action: listAction}, s.prefix, pageKeys) {
			if err == nil {
				err = s.do(ctx, call{op: "remove", action: deleteAction}, s.deletion(ctx, aws.ToString(object.Key)))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// The permissions that requests need.
const (
	listAction         = "s3:ListBucket"
	getAction          = "s3:GetObject"
	putAction          = "s3:PutObject"
	deleteAction       = "s3:DeleteObject"
	listUploadsAction  = "s3:ListBucketMultipartUploads"
	abortAction        = "s3:AbortMultipartUpload"
	getLockAction      = "s3:GetObjectRetention"
	lockAction         = "s3:PutObjectRetention"
	listVersionsAction = "s3:ListBucketVersions"
	getVersionAction   = "s3:GetObjectVersion"
)

func readAction(version *string) string {
	if version == nil {
		return getAction
	}
	return getVersionAction
}
