package s3

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pegasuskv/pegasus/core/blob"
)

// pageKeys is the most that S3 lists per request.
const pageKeys = 1000

// List implements blob.Store.
func (s *Store) List(ctx context.Context, folder string) iter.Seq2[blob.Info, error] {
	return func(yield func(blob.Info, error) bool) {
		err := s.run(ctx, "list", folder, blob.CheckFolder(folder), func(ctx context.Context) error {
			return s.list(ctx, folder, yield)
		})
		if err != nil {
			yield(blob.Info{}, err)
		}
	}
}

func (s *Store) prefixOf(folder string) string {
	if folder == "" {
		return s.prefix
	}
	return s.prefix + folder + "/"
}

func (s *Store) list(ctx context.Context, folder string, yield func(blob.Info, error) bool) error {
	for object, err := range s.objects(ctx, call{op: "list", name: folder, action: listAction}, s.prefixOf(folder), pageKeys) {
		if err != nil {
			return err
		}
		name := strings.TrimPrefix(aws.ToString(object.Key), s.prefix)
		if !isListed(name) {
			continue
		}
		if isArchive(string(object.StorageClass)) { // O5; only HEAD tells whether it has been restored
			if _, err := s.stat(ctx, name); errors.Is(err, fs.ErrNotExist) {
				continue
			} else if err != nil {
				return s.failed("stat", name, err)
			}
		}
		if !yield(infoOf(name, object.Size, object.LastModified), nil) {
			break
		}
	}
	return nil
}

// isListed leaves out hidden files, and the empty objects by which other tools mark folders.
func isListed(name string) bool {
	return name != "" && !strings.Contains("/"+name, "/.") && !strings.HasSuffix(name, "/") && !strings.HasSuffix(name, "_$folder$")
}

// objects yields all objects with a prefix, and ends after an error.
func (s *Store) objects(ctx context.Context, c call, prefix string, perPage int32) iter.Seq2[types.Object, error] {
	return func(yield func(types.Object, error) bool) {
		if !s.asOf.IsZero() {
			for h, err := range s.versions(ctx, c, prefix, s.asOf) {
				if err != nil {
					yield(types.Object{}, err)
				} else if v := h.original(); !h.hidden() && !yield(types.Object{
					Key: v.Key, Size: v.Size, LastModified: v.LastModified, StorageClass: types.ObjectStorageClass(v.StorageClass),
				}, nil) {
					break
				}
			}
			return
		}
		in := &sdk.ListObjectsV2Input{Bucket: &s.bucket, Prefix: &prefix, MaxKeys: &perPage}
		for {
			var page *sdk.ListObjectsV2Output
			err := s.do(ctx, c, func(c *session) (err error) {
				if page, err = c.ListObjectsV2(ctx, in); err != nil {
					return err
				}
				return c.checkPage(page.IsTruncated, page.NextContinuationToken)
			})
			if err != nil {
				yield(types.Object{}, err)
				return
			}
			for _, object := range page.Contents {
				if !yield(object, nil) {
					return
				}
			}
			in.ContinuationToken = page.NextContinuationToken
			if !*page.IsTruncated {
				return
			}
		}
	}
}

// checkPage is needed because the SDK takes an empty body, or any other XML, for an empty folder.
func (s *session) checkPage(truncated *bool, next *string) error {
	if truncated == nil || *truncated && aws.ToString(next) == "" {
		return refuse(errors.ErrUnsupported, "%s did not answer with a complete S3 listing: check s3.endpoint", s.server())
	}
	return nil
}
