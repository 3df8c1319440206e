package webhdfs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/basics/dirowner"
)

// status is what a NameNode says of a file or folder.
type status struct {
	PathSuffix, Type, Owner, Group, Permission string
	Length, ModificationTime, FileID           int64
}

func (f status) isFolder() bool { return f.Type == "DIRECTORY" }

func (f status) info(name string) blob.Info {
	return blob.Info{Name: name, Bytes: f.Length, Modified: time.UnixMilli(f.ModificationTime), Access: f.Owner + ":" + f.Group + " " + f.Permission}
}

func (s *Store) status(ctx context.Context, path string) (status, error) {
	var result struct{ FileStatus status }
	err := s.cluster.call(ctx, http.MethodGet, "GETFILESTATUS", path, nil, &result)
	if err == nil && result.FileStatus.Type == "" {
		err = errNotWebHDFS
	}
	return result.FileStatus, err
}

var errBelowFile = fmt.Errorf("%w: a part of the name is a file", fs.ErrNotExist)

// belowFile returns errBelowFile if that is why a name was refused. To all but its superuser, HDFS says
// that they have no permission.
func (s *Store) belowFile(ctx context.Context, name string, err error) error {
	if errors.Is(err, fs.ErrExist) {
		return errBelowFile
	}
	for above := path.Dir(name); above != "." && errors.Is(err, fs.ErrPermission); above = path.Dir(above) {
		if found, statErr := s.status(ctx, s.path(above)); statErr == nil && !found.isFolder() {
			return errBelowFile
		} else if statErr == nil {
			break
		}
	}
	return err
}

// file is status for a name. A folder does not exist.
func (s *Store) file(ctx context.Context, name string) (status, error) {
	found, err := s.status(ctx, s.path(name))
	if err == nil && found.isFolder() {
		return found, fs.ErrNotExist
	}
	return found, s.belowFile(ctx, name, err)
}

// checkReadable is blob.CheckName, unless the store may read any name that stays inside it.
func (s *Store) checkReadable(name string) error {
	if s.opts.ReadAnyName && name != "." && fs.ValidPath(name) {
		return nil
	}
	return blob.CheckName(name)
}

// Stat implements blob.Store.
func (s *Store) Stat(ctx context.Context, name string) (info blob.Info, err error) {
	err = s.do(ctx, "stat", name, s.checkReadable(name), func(ctx context.Context) error {
		found, err := s.file(ctx, name)
		if err == nil {
			info = found.info(name)
		}
		return err
	})
	return info, err
}

// List implements blob.Store.
func (s *Store) List(ctx context.Context, folder string) iter.Seq2[blob.Info, error] {
	return func(yield func(blob.Info, error) bool) { s.list(ctx, folder, blob.CheckFolder(folder), yield) }
}

// list says whether to go on.
func (s *Store) list(ctx context.Context, folder string, invalid error, yield func(blob.Info, error) bool) bool {
	for after, more := "", true; more; {
		var entries []status
		err := s.do(ctx, "list", folder, invalid, func(ctx context.Context) (err error) {
			entries, more, err = s.page(ctx, folder, after)
			return err
		})
		if folder != "" && errors.Is(err, fs.ErrNotExist) {
			return true // but the store itself must be there
		} else if err != nil {
			yield(blob.Info{}, err)
			return false
		}
		for _, entry := range entries {
			after = entry.PathSuffix
			switch name := path.Join(folder, after); {
			case strings.HasPrefix(after, "."):
			case entry.isFolder():
				if !s.list(ctx, name, nil, yield) {
					return false
				}
			case !yield(entry.info(name), nil):
				return false
			}
		}
	}
	return true
}

// page returns entries of a folder from after a name on. A file is no folder: it does not exist.
func (s *Store) page(ctx context.Context, folder, after string) (entries []status, more bool, err error) {
	type listing struct {
		FileStatuses *struct{ FileStatus []status }
	}
	var page struct {
		PartialListing   listing
		RemainingEntries int
	}
	err = s.cluster.call(ctx, http.MethodGet, "LISTSTATUS_BATCH", s.path(folder), url.Values{"startafter": {after}}, &struct{ DirectoryListing any }{&page})
	if errors.Is(err, errors.ErrUnsupported) && after == "" { // a router has no pages
		err = s.cluster.call(ctx, http.MethodGet, "LISTSTATUS", s.path(folder), nil, &page.PartialListing)
	}
	if err != nil {
		return nil, false, s.belowFile(ctx, folder, err)
	}
	if page.PartialListing.FileStatuses == nil {
		return nil, false, errNotWebHDFS
	}
	entries = page.PartialListing.FileStatuses.FileStatus
	if len(entries) == 1 && entries[0].PathSuffix == "" { // a file lists itself
		return nil, false, fs.ErrNotExist
	}
	return entries, len(entries) > 0 && page.RemainingEntries > 0, nil
}

// Remove implements blob.Store.
func (s *Store) Remove(ctx context.Context, name string) error {
	asked := false // an earlier attempt may have removed it, and its reply was lost
	return s.do(ctx, "remove", name, blob.CheckName(name), func(ctx context.Context) error {
		_, err := s.file(ctx, name)
		if err == nil {
			asked = true
			err = s.delete(ctx, name, false)
		}
		if err != nil && (!asked || !errors.Is(err, fs.ErrNotExist)) {
			return err
		}
		for folder := path.Dir(name); folder != "." && s.delete(ctx, folder, false) == nil; { // a folder with entries is refused
			folder = path.Dir(folder)
		}
		return nil
	})
}

// delete succeeds also if the name is missing.
func (s *Store) delete(ctx context.Context, name string, recursive bool) error {
	return s.cluster.call(ctx, http.MethodDelete, "DELETE", s.path(name), url.Values{"recursive": {strconv.FormatBool(recursive)}}, nil)
}

// Destroy removes the store's folder with everything in it.
func (s *Store) Destroy(ctx context.Context) error {
	return s.do(ctx, "destroy", "", nil, func(ctx context.Context) error { return s.delete(ctx, "", true) })
}

func (s *Store) mkdirs(ctx context.Context, dir string, mode uint32) error {
	return s.cluster.call(ctx, http.MethodPut, "MKDIRS", dir, url.Values{"permission": {strconv.FormatUint(uint64(mode), 8)}}, nil)
}

// makeFolder makes a folder below the root, and those between them, as dirowner.Below says. A root that has gone is an error.
func (s *Store) makeFolder(ctx context.Context, folder string) error {
	above := path.Dir(folder)
	parent, err := s.entry(ctx, above)
	if errors.Is(err, fs.ErrNotExist) && above != "." {
		if err = s.makeFolder(ctx, above); err == nil {
			parent, err = s.entry(ctx, above)
		}
	}
	if err != nil {
		return err
	}
	want, give := dirowner.Below(parent, func(name string) (dirowner.Entry[string], error) { return s.entry(ctx, name) })
	if err := s.mkdirs(ctx, s.path(folder), want.Mode); err != nil || !give {
		return err
	}
	if made, err := s.entry(ctx, folder); err == nil && made.Owner != want.Owner { // only HDFS knows a principal's user
		_ = s.cluster.call(ctx, http.MethodPut, "SETOWNER", s.path(folder), url.Values{"owner": {want.Owner}}, nil) // refused to all but the superuser
	}
	return nil
}

func (s *Store) entry(ctx context.Context, name string) (dirowner.Entry[string], error) {
	found, err := s.status(ctx, s.path(name))
	mode, _ := strconv.ParseUint(found.Permission, 8, 32) // 0 adds no permission
	return dirowner.Entry[string]{Owner: found.Owner, Mode: uint32(mode)}, err
}
