package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pegasuskv/pegasus/core/blob"
)

// Open implements blob.Store.
func (s *Store) Open(ctx context.Context, name string, offset, bytes int64) (io.ReadCloser, error) {
	r := &reader{store: s, name: name, at: offset}
	r.ctx, r.cancel = s.whileOpen(ctx)
	if err := s.run(ctx, "open", name, s.checkName(name), func(context.Context) error { return r.start(bytes) }); err != nil {
		_ = r.Close() // it cannot fail
		return nil, err
	}
	return r, nil
}

// reader reads a range, and requests the rest of it again when a connection breaks.
type reader struct {
	store  *Store
	ctx    context.Context
	cancel context.CancelFunc
	name   string

	at, end int64   // end is negative until the size is known, if the range has no length
	size    int64   // of the object
	etag    *string // O4
	version *string // in a view
	body    io.ReadCloser
}

// start makes the first request.
func (r *reader) start(bytes int64) (err error) {
	if r.version, err = r.store.versionOf(r.ctx, r.name); err != nil {
		return err
	}
	err = errRange // HTTP cannot express the other ranges
	if r.at >= 0 && bytes != 0 && bytes < math.MaxInt64-r.at {
		r.end = r.at + bytes
		if bytes < 0 {
			r.end = -1
		}
		err = r.store.repeat(r.ctx, call{op: "open", name: r.name}, r.request)
	}
	if errors.Is(err, errRange) {
		var info blob.Info
		info, err = r.store.stat(r.ctx, r.name)
		r.size = info.Bytes
	}
	if err == nil {
		r.end, err = blob.CheckRange(r.at, bytes, r.size) // S3 shortens a range instead
	}
	return err
}

// request is one attempt to get a body that begins at r.at.
func (r *reader) request() error {
	in := &sdk.GetObjectInput{Bucket: &r.store.bucket, Key: r.store.key(r.name), VersionId: r.version, IfMatch: r.etag}
	if r.end >= 0 {
		in.Range = aws.String(fmt.Sprintf("bytes=%d-%d", r.at, r.end-1))
	} else {
		in.Range = aws.String(fmt.Sprintf("bytes=%d-", r.at))
	}
	err := r.store.once(r.ctx, readAction(r.version), func(c *session) error {
		out, err := c.GetObject(r.ctx, in)
		if err != nil {
			return err
		}
		if err := r.accept(out); err != nil {
			_ = out.Body.Close() // it was only read
			return err
		}
		return nil
	})
	if errors.Is(err, errCondition) {
		return errReplaced
	}
	return err
}

var errReplaced = refuse(fs.ErrNotExist, "it was replaced while it was read")

func (r *reader) accept(out *sdk.GetObjectOutput) error {
	first := int64(0)
	last := int64(0)
	size := aws.ToInt64(out.ContentLength)
	if out.ContentRange != nil {
		if _, err := fmt.Sscanf(*out.ContentRange, "bytes %d-%d/%d", &first, &last, &size); err != nil {
			first = -1
		}
	}
	switch {
	case first != r.at || out.ContentRange == nil && out.ContentLength == nil:
		return refuse(errors.ErrUnsupported, "the server did not answer with the range from %d on: check for a proxy before s3.endpoint", r.at)
	case r.etag != nil && aws.ToString(out.ETag) != *r.etag:
		return errReplaced
	}
	r.body = out.Body
	r.etag = out.ETag
	r.size = size
	return nil
}

func (r *reader) Read(p []byte) (n int, err error) {
	if r.at == r.end {
		return 0, io.EOF
	}
	if p = p[:min(int64(len(p)), r.end-r.at)]; len(p) == 0 {
		return 0, nil
	}
	if err = context.Cause(r.ctx); err == nil {
		// Each byte received renews the patience, so a large object survives any number of broken connections.
		err = r.store.repeat(r.ctx, call{op: "read", name: r.name}, func() (err error) {
			n, err = r.next(p)
			return err
		})
	}
	r.at += int64(n)
	return n, r.store.failed("read", r.name, err)
}

// next returns bytes or an error, never both.
func (r *reader) next(p []byte) (n int, err error) {
	if r.body == nil {
		if err := r.request(); err != nil {
			return 0, err
		}
	}
	if n, err = io.ReadAtLeast(r.body, p, 1); err != nil {
		r.closeBody()
		return 0, fmt.Errorf("the answer ended at byte %d of %d: %v", r.at, r.end, err)
	}
	return n, nil
}

func (r *reader) closeBody() {
	if r.body != nil {
		_ = r.body.Close() // it was only read
		r.body = nil
	}
}

func (r *reader) Close() error {
	r.closeBody()
	r.cancel()
	return nil
}
