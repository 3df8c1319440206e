package webhdfs

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
)

// Create implements blob.Store.
func (s *Store) Create(ctx context.Context, name string, content blob.Content) (info blob.Info, err error) {
	invalid := blob.CheckName(name)
	if invalid == nil && strings.Contains(s.root, "/.snapshot/") { // HDFS refuses these with several different exceptions
		invalid = hadoop.ErrSnapshot
	}
	err = s.do(ctx, "create", name, invalid, func(ctx context.Context) error {
		if _, err := s.status(ctx, s.path(name)); err == nil { // spares the writing; the rename decides
			return fs.ErrExist
		} else if err = s.belowFile(ctx, name, err); err == errBelowFile {
			return errInFile
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		stored, err := s.attempt(ctx, name, content)
		if err == nil {
			info = stored.info(name)
			s.removeStale(info.Modified)
		} else if errors.Is(err, blob.ErrFull) { // abandoned temporary files count against the quota
			s.removeStale(time.Now())
		}
		return err
	})
	return info, err
}

var (
	errInFile = fmt.Errorf("%w: a part of the name is a file", fs.ErrExist)
	errGone   = errors.New("the temporary file has disappeared")
)

// attempt writes the file once, under a new temporary name, and renames it.
func (s *Store) attempt(ctx context.Context, name string, content blob.Content) (stored status, err error) {
	if err := s.makeTemporaryFolder(ctx); err != nil {
		return stored, err
	}
	temporary := path.Join(temporaryFolder, rand.Text())
	defer func() {
		if err != nil {
			s.hasTemporary.Store(false)
			s.discard(temporary)
		}
	}()
	sent, err := s.upload(ctx, temporary, content)
	if err == nil {
		stored, err = s.verify(ctx, temporary, sent)
	}
	if _, ofContent := errors.AsType[final](err); !ofContent && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist)) {
		return stored, fmt.Errorf("%w: %v", errGone, err) // says nothing about name
	} else if err != nil {
		return stored, err
	}
	// The rename is repeated by itself: after a lost reply, another upload would find the name taken.
	err = s.retry(ctx, "create", name, func(ctx context.Context) error { return s.rename(ctx, temporary, name, stored.FileID) })
	if errors.Is(err, fs.ErrNotExist) {
		return stored, errGone
	} else if err != nil {
		return stored, final{err}
	}
	return stored, nil
}

// source counts and hashes content, and keeps its error apart from those of the connection.
type source struct {
	from  io.Reader
	sum   *xxhash.Digest
	bytes int64
	err   error
}

func (s *source) Read(p []byte) (int, error) {
	n, err := s.from.Read(p)
	_, _ = s.sum.Write(p[:n]) // it never fails
	s.bytes += int64(n)
	if err != io.EOF {
		s.err = err
	}
	return n, err
}

func (s *Store) upload(ctx context.Context, name string, content blob.Content) (*source, error) {
	query := url.Values{"createflag": {"CREATE,SYNC_BLOCK"}, "overwrite": {"false"}, "createparent": {"false"}, "permission": {"644"}}
	if s.opts.Replication != 0 {
		query.Set("replication", strconv.Itoa(s.opts.Replication))
	}
	to, err := s.cluster.redirect(ctx, http.MethodPut, "CREATE", s.path(name), query)
	if err != nil {
		return nil, err
	}
	// A NameNode passes on only what it understands, and names itself (W1).
	if passed := to.Query(); !strings.Contains(strings.ToUpper(passed.Get("createflag")), "SYNC_BLOCK") || !passed.Has("namenoderpcaddress") {
		return nil, fmt.Errorf("%w: the server does not make DataNodes sync a file: name a NameNode, not a gateway", errors.ErrUnsupported)
	}
	from, err := content()
	if err != nil {
		return nil, final{fmt.Errorf("read the content: %w", err)}
	}
	defer from.Close()
	sent := &source{from: from, sum: xxhash.New()}
	r, err := s.cluster.transfer(ctx, to, sent)
	if sent.err != nil {
		return nil, final{fmt.Errorf("read the content: %w", sent.err)}
	} else if err != nil {
		return nil, err
	}
	return sent, r.Body.Close()
}

// verify reads a file back.
func (s *Store) verify(ctx context.Context, name string, sent *source) (status, error) {
	stored, err := s.status(ctx, s.path(name))
	if err != nil {
		return stored, err
	}
	if stored.Length != sent.bytes {
		return stored, fmt.Errorf("%w: %d bytes were written, the file has %d", blob.ErrCorrupt, sent.bytes, stored.Length)
	}
	if sent.bytes == 0 {
		return stored, nil
	}
	body, err := s.download(ctx, name, 0, sent.bytes)
	if err != nil {
		return stored, err
	}
	defer body.Close()
	sum := xxhash.New()
	if _, err := io.Copy(sum, body); err != nil {
		return stored, fmt.Errorf("read the file back: %w", err)
	}
	if sum.Sum64() != sent.sum.Sum64() {
		return stored, fmt.Errorf("%w: the file differs from the bytes written", blob.ErrCorrupt)
	}
	return stored, nil
}

// Rename implements blob.Renamer.
func (s *Store) Rename(ctx context.Context, from, to string) error {
	var source *status
	return s.do(ctx, "rename", from, errors.Join(blob.CheckName(from), blob.CheckName(to)), func(ctx context.Context) error {
		if source == nil {
			found, err := s.file(ctx, from)
			if err != nil {
				return err
			}
			source = &found
		}
		return s.rename(ctx, from, to, source.FileID)
	})
}

// maxFolders bounds how often a folder is made that others remove because it is empty.
const maxFolders = 10

// rename gives the file with an id a name that is free, and makes its folder. fs.ErrNotExist means that from is missing.
func (s *Store) rename(ctx context.Context, from, to string, id int64) error {
	for range maxFolders {
		err := s.cluster.call(ctx, http.MethodPut, "RENAME", s.path(from), url.Values{"destination": {s.path(to)}, "renameoptions": {"NONE"}}, nil)
		if err == nil {
			return nil
		}
		there, statErr := s.status(ctx, s.path(to))
		switch statErr = s.belowFile(ctx, to, statErr); {
		case statErr == nil && there.FileID == id && id != 0:
			return nil // an earlier attempt, whose reply was lost
		case statErr == nil:
			return fs.ErrExist
		case statErr == errBelowFile:
			return errInFile
		case !errors.Is(statErr, fs.ErrNotExist):
			return statErr
		case !errors.Is(err, fs.ErrNotExist):
			return err
		}
		if _, err := s.status(ctx, s.path(from)); err != nil {
			return err
		}
		if folder := path.Dir(to); folder != "." {
			if err := s.makeFolder(ctx, folder); err != nil && !errors.Is(err, fs.ErrNotExist) { // else a Remove has taken an empty one meanwhile
				return err
			}
		}
	}
	return errors.New("the destination folder keeps being removed")
}
