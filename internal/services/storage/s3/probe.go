package s3

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// probeName is a hidden object that stays in the folder. Each later probe then takes one request, and
// adds no version to a versioned bucket.
const (
	probeName    = ".pegasus-probe"
	probeContent = "Pegasus tests conditional writes with this object.\n"
)

func errUnconditional(request string) error {
	return refuse(errors.ErrUnsupported, "the server ignores If-None-Match in %s, so concurrent writers could "+
		"overwrite each other's files: upgrade it, or use one that supports conditional writes", request)
}

func (s *Store) newProbe(ctx context.Context) (*write, error) {
	w := s.newWrite(probeName)
	w.part = new(part)
	return w, w.part.fill(ctx, strings.NewReader(probeContent), pieceBytes)
}

// provePut writes the probe until the server refuses it, which must be so the second time (O1).
func (s *Store) provePut(ctx context.Context) error {
	if s.client.google.Load() {
		return errGoogle
	}
	if s.putProven.Load() {
		return nil
	}
	w, err := s.newProbe(ctx)
	for i := 0; i < 2 && err == nil; i++ {
		err = s.do(ctx, w.call, w.put(ctx))
	}
	switch {
	case err == nil:
		return errUnconditional("PutObject")
	case errors.Is(err, errCondition):
		s.putProven.Store(true)
		return nil
	}
	return err
}

// proveMultipart is provePut for multipart uploads, which some servers treat differently.
func (s *Store) proveMultipart(ctx context.Context) error {
	if s.multipartProven.Load() {
		return nil
	}
	w, err := s.newProbe(ctx)
	if err != nil {
		return err
	}
	err = w.upload(ctx, nil, func(completion request) error { return s.do(ctx, w.call, completion) })
	switch {
	case err == nil:
		return errUnconditional("CompleteMultipartUpload")
	case errors.Is(err, errNoUpload):
		return fmt.Errorf("test conditional uploads: %v", err)
	case !errors.Is(err, errCondition):
		return err
	}
	if !s.multipartProven.Swap(true) {
		s.active.Go(s.abortStale)
	}
	return nil
}
