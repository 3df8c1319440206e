package s3

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/middleware"

	"github.com/pegasuskv/pegasus/core/blob"
)

// tokenKey is the metadata that tells which Create has stored an object (O2).
const tokenKey = "pegasus-write"

func tokenOf(object *sdk.HeadObjectOutput) string { return object.Metadata[tokenKey] }

// Create implements blob.Store.
func (s *Store) Create(ctx context.Context, name string, content blob.Content) (blob.Info, error) {
	w := s.newWrite(name)
	if w.lockUntil = blob.LockOf(ctx); !w.lockUntil.IsZero() {
		w.call.action += " and " + lockAction
	}
	err := s.run(ctx, "create", name, cmp.Or(s.checkName(name), s.checkWritable()), func(ctx context.Context) error {
		if err := s.provePut(ctx); err != nil {
			return err
		}
		w.part = parts.Get().(*part)
		defer parts.Put(w.part)
		return s.repeat(ctx, w.call, func() error { return w.attempt(ctx, content) })
	})
	if err != nil {
		return blob.Info{}, err
	}
	return w.info, nil
}

// write is one Create.
type write struct {
	*Store
	layout
	call      call
	metadata  map[string]string
	lockUntil time.Time
	part      *part
	info      blob.Info
}

func (s *Store) newWrite(name string) *write {
	return &write{
		Store: s, layout: s.client.layout, call: call{op: "create", name: name, action: putAction},
		metadata: map[string]string{tokenKey: rand.Text()}, info: blob.Info{Name: name},
	}
}

// attempt reads the content once. Its error is no refusal only if the content must be read again.
func (w *write) attempt(ctx context.Context, content blob.Content) error {
	from, err := content()
	if err != nil {
		return final(err)
	}
	defer from.Close()
	if w.client.equalParts.Load() {
		w.equalBytes = cmp.Or(w.equalBytes, firstPartBytes)
	}
	if err := w.part.fill(ctx, from, w.partBytes(1)); err != nil {
		return err
	}
	if w.part.last {
		w.info.Bytes = int64(len(w.part.data))
		return w.commit(ctx, w.put(ctx))
	}
	if err := w.proveMultipart(ctx); err != nil {
		return err
	}
	err = w.upload(ctx, from, func(completion request) error { return w.commit(ctx, completion) })
	if errors.Is(err, errNoUpload) { // gc has aborted it, or it cannot be completed
		return fmt.Errorf("starting again: %v", err)
	}
	return err
}

// commit repeats the request that makes the object visible, until it is known whose the key is.
func (w *write) commit(ctx context.Context, send request) error {
	sent := false
	return w.repeat(ctx, w.call, func() error {
		// A server may reset the connection instead of refusing a large request, so look first.
		if sent {
			if err := w.recognize(ctx); !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		sent = true
		err := w.once(ctx, w.call.action, send)
		if !errors.Is(err, errCondition) && !errors.Is(err, errNoUpload) {
			return err
		}
		switch found := w.recognize(ctx); { // a proxy may have repeated the request
		case !errors.Is(found, fs.ErrNotExist):
			return found
		case errors.Is(err, errCondition): // the object was removed meanwhile
			return errConflict
		}
		return err
	})
}

// recognize returns nil if the key has this write's object, fs.ErrExist for another, and
// fs.ErrNotExist for none.
func (w *write) recognize(ctx context.Context) error {
	there, err := w.head(ctx, w.info.Name)
	switch {
	case err != nil:
		return err
	case tokenOf(there) != w.metadata[tokenKey]:
		return final(fs.ErrExist)
	}
	w.info = infoOf(w.info.Name, there.ContentLength, there.LastModified)
	return nil
}

// stored notes the time of a successful answer, by the server's clock.
func (w *write) stored(answer middleware.Metadata) {
	at, ok := awsmiddleware.GetServerTime(answer)
	if !ok {
		at = time.Now()
	}
	w.info.Modified = at.Truncate(time.Second)
}

func (w *write) encryption() (types.ServerSideEncryption, *string) {
	o := w.client.opts
	if o.KMSKey == "" {
		return types.ServerSideEncryption(o.Encryption), nil
	}
	return types.ServerSideEncryption(o.Encryption), &o.KMSKey
}

// hashedOnce leaves the body's SHA-256 out of the signature, as the SDK does with TLS. The signature
// covers its MD5.
var hashedOnce = sdk.WithAPIOptions(v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware)

// put stores the buffered part as the whole object.
func (w *write) put(ctx context.Context) request {
	return func(c *session) error {
		in := &sdk.PutObjectInput{
			Bucket: &w.bucket, Key: w.key(w.info.Name), IfNoneMatch: aws.String("*"), Metadata: w.metadata,
			Body: w.part.body(), ContentMD5: w.part.md5,
		}
		in.ServerSideEncryption, in.SSEKMSKeyId = w.encryption()
		in.ObjectLockMode, in.ObjectLockRetainUntilDate = w.lock()
		out, err := c.PutObject(ctx, in, hashedOnce)
		if err == nil {
			w.stored(out.ResultMetadata)
		}
		return err
	}
}

// upload sends the buffered part and the rest of the content, and has finish send the request that
// completes them. It aborts the upload unless that request is known to have succeeded.
func (w *write) upload(ctx context.Context, rest io.Reader, finish func(completion request) error) error {
	key := w.key(w.info.Name)
	var id *string
	err := w.do(ctx, w.call, func(c *session) error {
		in := &sdk.CreateMultipartUploadInput{Bucket: &w.bucket, Key: key, Metadata: w.metadata}
		in.ServerSideEncryption, in.SSEKMSKeyId = w.encryption()
		in.ObjectLockMode, in.ObjectLockRetainUntilDate = w.lock()
		out, err := c.CreateMultipartUpload(ctx, in)
		if err == nil {
			id = out.UploadId
		}
		return err
	})
	if err != nil {
		return err
	}
	completed := false
	defer func() {
		if !completed {
			w.abortLater(w.info.Name, aws.ToString(id))
		}
	}()
	sent, err := w.sendParts(ctx, id, rest)
	if err != nil {
		return err
	}
	conflict := false
	return finish(func(c *session) error {
		if conflict { // S3 does not complete an upload after a conflict
			return final(errNoUpload)
		}
		out, err := c.CompleteMultipartUpload(ctx, &sdk.CompleteMultipartUploadInput{
			Bucket: &w.bucket, Key: key, UploadId: id, IfNoneMatch: aws.String("*"),
			MultipartUpload: &types.CompletedMultipartUpload{Parts: sent},
		})
		if answerOf(err).code == "InvalidPart" && w.partBytes(int32(len(sent))) != w.partBytes(1) {
			w.client.equalParts.Store(true)
			return refuse(errNoUpload, "%s needs parts of equal size", c.server())
		}
		if err != nil {
			conflict = errors.Is(c.explain(err, w.bucket, putAction), errConflict)
			return err
		}
		if out.ETag == nil { // S3 sends its status before it has done the work
			return errors.New("the answer to the completion of the upload was cut off")
		}
		completed = true
		w.stored(out.ResultMetadata)
		return nil
	})
}

func (w *write) sendParts(ctx context.Context, id *string, rest io.Reader) (sent []types.CompletedPart, _ error) {
	w.info.Bytes = 0
	for number := int32(1); len(w.part.data) > 0; number++ {
		if number > w.maxParts && w.equalBytes == firstPartBytes {
			w.equalBytes = maxPartBytes
			return nil, errors.New("starting again with larger parts")
		} else if number > w.maxParts {
			return nil, refuse(fs.ErrInvalid, "it has more than the %d bytes that fit into one upload", w.info.Bytes)
		}
		err := w.do(ctx, w.call, func(c *session) error {
			out, err := c.UploadPart(ctx, &sdk.UploadPartInput{
				Bucket: &w.bucket, Key: w.key(w.info.Name), UploadId: id, PartNumber: &number, Body: w.part.body(), ContentMD5: w.part.md5,
			}, hashedOnce)
			if err == nil {
				sent = append(sent, types.CompletedPart{ETag: out.ETag, PartNumber: aws.Int32(number)})
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		w.info.Bytes += int64(len(w.part.data))
		if w.part.last {
			break
		}
		if err := w.part.fill(ctx, rest, w.partBytes(number+1)); err != nil {
			return nil, err
		}
	}
	return sent, nil
}
