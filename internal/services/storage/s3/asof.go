package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pegasuskv/pegasus/core/blob"
)

var errReadOnly = fmt.Errorf("%w: %w", fs.ErrPermission, blob.ErrReadOnly)

// checkWritable refuses a change of a view.
func (s *Store) checkWritable() error {
	if s.asOf.IsZero() {
		return nil
	}
	return fmt.Errorf("%w: it is a view of the past", errReadOnly)
}

// history is what happened to one key up to the time of a view.
type history struct {
	versions []types.ObjectVersion // newest first
	deleted  time.Time             // by the newest delete marker
	absent   bool                  // that marker is still the current version
}

// hidden reports whether the key was deleted. Times may have whole seconds only, so a version counts as
// later than a marker with the same time, unless that marker is current.
func (h *history) hidden() bool {
	return h.absent || aws.ToTime(h.versions[0].LastModified).Before(h.deleted)
}

func (h *history) original() *types.ObjectVersion { return &h.versions[len(h.versions)-1] }

// needed returns the ids of the versions that a view depends on: the original, and after a delete also
// one that made the key visible again.
func (h *history) needed() []string {
	original, back := h.original(), &h.versions[0]
	for i := range h.versions {
		if aws.ToTime(h.versions[i].LastModified).After(h.deleted) {
			back = &h.versions[i]
		}
	}
	return slices.Compact([]string{aws.ToString(original.VersionId), aws.ToString(back.VersionId)})
}

// histories are those of the keys of a listing's page.
type histories map[string]*history

func (all histories) of(key *string) *history {
	if all[aws.ToString(key)] == nil {
		all[aws.ToString(key)] = new(history)
	}
	return all[aws.ToString(key)]
}

func (all histories) add(page *sdk.ListObjectVersionsOutput, asOf time.Time) {
	for _, v := range page.Versions {
		if h := all.of(v.Key); !aws.ToTime(v.LastModified).After(asOf) {
			h.versions = append(h.versions, v)
		}
	}
	for _, marker := range page.DeleteMarkers {
		if h, at := all.of(marker.Key), aws.ToTime(marker.LastModified); !at.After(asOf) {
			h.absent = h.absent || aws.ToBool(marker.IsLatest)
			if at.After(h.deleted) {
				h.deleted = at
			}
		}
	}
}

// versions yields the histories of the objects that a prefix had up to a time, and ends after an error.
func (s *Store) versions(ctx context.Context, c call, prefix string, asOf time.Time) iter.Seq2[*history, error] {
	c.action = listVersionsAction
	return func(yield func(*history, error) bool) {
		in, pending := &sdk.ListObjectVersionsInput{Bucket: &s.bucket, Prefix: &prefix}, histories{}
		for more := true; more; {
			var page *sdk.ListObjectVersionsOutput
			err := s.do(ctx, c, func(c *session) (err error) {
				if page, err = c.ListObjectVersions(ctx, in); err != nil {
					return err
				}
				return c.checkPage(page.IsTruncated, page.NextKeyMarker)
			})
			if err != nil {
				yield(nil, err)
				return
			}
			pending.add(page, asOf)
			in.KeyMarker = page.NextKeyMarker
			in.VersionIdMarker = page.NextVersionIdMarker
			more = *page.IsTruncated
			for _, key := range slices.Sorted(maps.Keys(pending)) {
				if more && continues(page, key) {
					continue
				}
				h := pending[key]
				delete(pending, key)
				if len(h.versions) > 0 && !yield(h, nil) {
					return
				}
			}
		}
	}
}

// continues reports whether the next page may have more of a key. The marker for that page does not
// tell, because MinIO appends to it.
func continues(page *sdk.ListObjectVersionsOutput, key string) bool {
	v, m := page.Versions, page.DeleteMarkers
	lastVersion, lastMarker := "", ""
	if len(v) > 0 {
		lastVersion = aws.ToString(v[len(v)-1].Key)
	}
	if len(m) > 0 {
		lastMarker = aws.ToString(m[len(m)-1].Key)
	}
	return key >= max(lastVersion, lastMarker)
}

// versionOf returns the id of a file's version in a view, and nil outside one.
func (s *Store) versionOf(ctx context.Context, name string) (*string, error) {
	if s.asOf.IsZero() {
		return nil, nil
	}
	h, err := s.historyOf(ctx, name, s.asOf)
	if err != nil {
		return nil, err
	}
	visible := !h.hidden()
	if !visible && s.rescue != nil {
		visible, err = s.rescue(ctx, s.originalOf(h))
	}
	if !visible {
		return nil, final(cmp.Or(err, fs.ErrNotExist))
	}
	return h.original().VersionId, nil
}

// historyOf returns that of a file that was stored before a time.
func (s *Store) historyOf(ctx context.Context, name string, asOf time.Time) (*history, error) {
	for h, err := range s.versions(ctx, call{op: "list the versions of", name: name}, s.prefix+name, asOf) {
		if err != nil || aws.ToString(h.original().Key) == s.prefix+name {
			return h, err
		}
	}
	return nil, final(fs.ErrNotExist)
}

// checkPast refuses a view of the future, in which a writer could still change anything.
func (s *Store) checkPast() error {
	if !s.asOf.Equal(endOfTime) && s.asOf.After(time.Now()) {
		return errors.New("that time is in the future: give one before the damage, in UTC or with its offset")
	}
	return nil
}
