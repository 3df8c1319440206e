package remote

import (
	"context"
	"errors"
	"io"

	"github.com/pegasuskv/pegasus/core/blob"
)

// File is a remote file that is read like one of this machine: from its start to its end, or in parts. It is for one goroutine. Each part takes a
// round trip, so they had better be large.
type File struct {
	ctx   context.Context
	files blob.Store
	info  blob.Info
	from  io.ReadCloser // nil until it is read from its start
}

// OpenFile returns a file of a store, which must stay open as long as the file. ctx holds for all that is read.
func OpenFile(ctx context.Context, files blob.Store, info blob.Info) *File {
	return &File{ctx: ctx, files: files, info: info}
}

// Size is in bytes.
func (f *File) Size() (int64, error) { return f.info.Bytes, nil }

func (f *File) Read(p []byte) (int, error) {
	if f.from == nil {
		from, err := f.files.Open(f.ctx, f.info.Name, 0, f.info.Bytes)
		if err != nil {
			return 0, err
		}
		f.from = from
	}
	return f.from.Read(p)
}

// ReadAt implements io.ReaderAt.
func (f *File) ReadAt(p []byte, offset int64) (int, error) {
	if offset < 0 || offset >= f.info.Bytes {
		return 0, io.EOF
	}
	wanted := min(int64(len(p)), f.info.Bytes-offset)
	part, err := f.files.Open(f.ctx, f.info.Name, offset, wanted)
	if err != nil {
		return 0, err
	}
	n, err := io.ReadFull(part, p[:wanted])
	if err = errors.Join(err, part.Close()); err == nil && n < len(p) {
		err = io.EOF
	}
	return n, err
}

// Close ends the reading. The store stays open.
func (f *File) Close() error {
	if f.from == nil {
		return nil
	}
	return f.from.Close()
}
