package webhdfs

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strconv"

	"github.com/pegasuskv/pegasus/core/blob"
)

// Open implements blob.Store.
func (s *Store) Open(ctx context.Context, name string, offset, bytes int64) (io.ReadCloser, error) {
	r := &reader{store: s, name: name, next: offset}
	r.ctx, r.cancel = s.bound(ctx)
	err := s.do(ctx, "open", name, s.checkReadable(name), func(ctx context.Context) (err error) {
		if r.file, err = s.file(ctx, name); err == nil {
			r.end, err = blob.CheckRange(offset, bytes, r.file.Length)
		}
		if err == nil && r.next < r.end {
			r.body, err = s.download(r.ctx, name, r.next, r.end)
			err = r.diagnose(err)
		}
		return err
	})
	if err != nil {
		r.cancel()
		return nil, err
	}
	return r, nil
}

// download makes one attempt at the range [from, to). A body that ends early fails with io.ErrUnexpectedEOF.
func (s *Store) download(ctx context.Context, name string, from, to int64) (io.ReadCloser, error) {
	dataNode, err := s.cluster.redirect(ctx, http.MethodGet, "OPEN", s.path(name), rangeOf(from, to))
	if err != nil {
		return nil, err
	}
	r, err := s.cluster.transfer(ctx, dataNode, nil)
	if err != nil {
		return nil, err
	}
	if r.ContentLength != to-from {
		_ = r.Body.Close()
		return nil, fmt.Errorf("DataNode %s offers %d bytes in place of %d", dataNode.Host, r.ContentLength, to-from)
	}
	return r.Body, nil
}

func rangeOf(from, to int64) url.Values {
	return url.Values{"offset": {strconv.FormatInt(from, 10)}, "length": {strconv.FormatInt(to-from, 10)}}
}

// reader yields the range [next, end) of one file. After an error it opens the file again where it stopped.
type reader struct {
	store     *Store
	ctx       context.Context
	cancel    func()
	name      string
	file      status
	next, end int64
	body      io.ReadCloser // nil after an error
}

func (r *reader) Read(p []byte) (n int, err error) {
	if r.ctx.Err() != nil {
		return 0, r.store.failed("read", r.name, context.Cause(r.ctx))
	}
	if r.next == r.end {
		return 0, io.EOF
	}
	err = r.store.retry(r.ctx, "read", r.name, func(context.Context) (err error) {
		if r.body == nil {
			err = r.reopen()
		}
		if err == nil {
			n, err = r.body.Read(p)
		}
		if err != nil && r.body != nil {
			_ = r.body.Close()
			r.body = nil
		}
		r.next += int64(n)
		if n > 0 {
			return nil // an error comes again
		}
		return r.diagnose(err)
	})
	return n, r.store.failed("read", r.name, err)
}

func (r *reader) reopen() error {
	now, err := r.store.file(r.ctx, r.name)
	if err != nil {
		return err
	}
	if now.FileID != r.file.FileID || now.Length != r.file.Length {
		return fmt.Errorf("%w: the file was replaced while it was open", fs.ErrNotExist)
	}
	r.body, err = r.store.download(r.ctx, r.name, r.next, r.end)
	return err
}

// diagnose tells damage from an outage. A DataNode reports damage to the NameNode, and only hangs up on the reader.
func (r *reader) diagnose(err error) error {
	if err == nil || lasting(err) {
		return err
	}
	var result struct {
		LocatedBlocks struct{ LocatedBlocks []struct{ IsCorrupt bool } }
	}
	if r.store.cluster.call(r.ctx, http.MethodGet, "GET_BLOCK_LOCATIONS", r.store.path(r.name), rangeOf(r.next, r.end), &result) == nil {
		for _, block := range result.LocatedBlocks.LocatedBlocks {
			if block.IsCorrupt {
				return final{fmt.Errorf("%w: the NameNode knows no sound copy of a block (see hdfs fsck)", blob.ErrCorrupt)}
			}
		}
	}
	return err
}

// Close releases the connection.
func (r *reader) Close() error {
	r.cancel()
	return nil
}
