package bulkload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/pegasuskv/pegasus/bulkload/rowfile"
)

// stream is standard input as a rowfile.File without random access.
type stream struct {
	*io.PipeReader
	stop func() bool
}

var errNoRandomAccess = errors.New("standard input has no random access")

func (stream) ReadAt([]byte, int64) (int, error) { return 0, errNoRandomAccess }
func (stream) Size() (int64, error)              { return 0, errNoRandomAccess }

func (s stream) Close() error {
	s.stop()
	return s.PipeReader.Close()
}

// openStdin returns standard input, with reads that end with ctx even if the producer is stalled.
// If spool is set, it first copies all of it to a file in scratch, which has no name.
func openStdin(ctx context.Context, stdin io.Reader, spool bool, scratch string) (rowfile.File, error) {
	from, to := io.Pipe()
	go func() { // a blocked read cannot be interrupted; this ends after it, or with the process
		_, err := io.CopyBuffer(to, struct{ io.Reader }{stdin}, make([]byte, 256<<10))
		to.CloseWithError(err)
	}()
	s := stream{from, context.AfterFunc(ctx, func() { to.CloseWithError(context.Cause(ctx)) })}
	if !spool {
		return s, nil
	}
	defer s.Close()
	temporary, err := os.CreateTemp(scratch, "pegasus-stdin-")
	if err != nil {
		return nil, fmt.Errorf("copy it to --scratch: %w", err)
	}
	file, err := rowfile.OpenLocal(temporary.Name())
	if err = errors.Join(err, os.Remove(temporary.Name())); err == nil {
		_, err = io.Copy(temporary, s)
	}
	if err = errors.Join(err, temporary.Close()); err == nil {
		return file, nil
	}
	if file != nil {
		err = errors.Join(err, file.Close())
	}
	return nil, fmt.Errorf("copy it to --scratch: %w", err)
}
