package s3

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pegasuskv/pegasus/core/blob"
)

var _ blob.TemporaryStore = (*Store)(nil)

const (
	// uploadMark separates the file's name from the upload's id in the name of a temporary.
	uploadMark = "?uploadId="
	// staleAfter is the age at which an upload is taken for that of a dead process (blob.B5).
	staleAfter = 24 * time.Hour
)

// Temporaries implements blob.TemporaryStore: it lists the unfinished multipart uploads, without sizes.
func (s *Store) Temporaries(ctx context.Context) (all []blob.Info, err error) {
	err = s.run(ctx, "list the uploads of", "", s.checkWritable(), func(ctx context.Context) error {
		all, err = s.uploads(ctx)
		return err
	})
	return all, err
}

func (s *Store) uploads(ctx context.Context) (all []blob.Info, _ error) {
	in := &sdk.ListMultipartUploadsInput{Bucket: &s.bucket} // MinIO takes a prefix for a whole key
	for {
		var page *sdk.ListMultipartUploadsOutput
		err := s.do(ctx, call{op: "list the uploads of", action: listUploadsAction}, func(c *session) (err error) {
			page, err = c.ListMultipartUploads(ctx, in)
			return err
		})
		if err != nil {
			return nil, err
		}
		for _, u := range page.Uploads {
			if name, ours := strings.CutPrefix(aws.ToString(u.Key), s.prefix); ours {
				all = append(all, infoOf(name+uploadMark+aws.ToString(u.UploadId), nil, u.Initiated))
			}
		}
		if !aws.ToBool(page.IsTruncated) || len(page.Uploads) == 0 {
			return all, nil
		}
		in.KeyMarker, in.UploadIdMarker = page.NextKeyMarker, page.NextUploadIdMarker
	}
}

// RemoveTemporary implements blob.TemporaryStore.
func (s *Store) RemoveTemporary(ctx context.Context, name string) error {
	file, id, ok := strings.Cut(name, uploadMark)
	check := s.checkWritable()
	if !ok || id == "" {
		check = fmt.Errorf("%w: it names no upload", fs.ErrInvalid)
	}
	return s.run(ctx, "abort", name, check, func(ctx context.Context) error { return s.abort(ctx, file, id) })
}

func (s *Store) abort(ctx context.Context, name, id string) error {
	err := s.do(ctx, call{op: "abort", name: name, action: abortAction}, func(c *session) error {
		_, err := c.AbortMultipartUpload(ctx, &sdk.AbortMultipartUploadInput{Bucket: &s.bucket, Key: s.key(name), UploadId: &id})
		return err
	})
	if errors.Is(err, errNoUpload) {
		return nil
	}
	return err
}

// abortLater aborts an upload in the background, even if the store is being closed.
func (s *Store) abortLater(name, id string) {
	s.active.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), s.client.opts.CallTimeout)
		defer cancel()
		if err := s.abort(ctx, name, id); err != nil {
			s.logger.Warn("an unfinished upload is left for pegasus backup gc", "file", s.address(name), "err", err)
		}
	})
}

// abortStale aborts the uploads of dead processes, whose parts are invisible but paid for.
func (s *Store) abortStale() {
	all, err := s.uploads(s.life)
	for _, u := range all {
		if name, id, _ := strings.Cut(u.Name, uploadMark); err == nil && time.Since(u.Modified) > staleAfter {
			err = s.abort(s.life, name, id)
		}
	}
	if err != nil && s.life.Err() == nil {
		s.logger.Warn("old unfinished uploads could not be aborted", "folder", s.String(), "err", err)
	}
}
