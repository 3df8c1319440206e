package hdfs

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/colinmarc/hdfs/v2"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
)

const (
	writeBytes                    = 256 << 10 // per call into the library
	firstCloseWait, lastCloseWait = 20 * time.Millisecond, time.Second
)

// Create implements blob.Store.
func (s *Store) Create(ctx context.Context, name string, content blob.Content) (blob.Info, error) {
	ctx, done, err := s.begin(ctx, blob.CheckName(name))
	if err != nil {
		return blob.Info{}, s.failed("create", name, err)
	}
	defer done()
	info, err := s.create(ctx, name, content)
	if errors.Is(err, blob.ErrFull) { // abandoned temporary files count against the quota
		s.stale.Do(func() { s.active.Go(func() { s.removeStale(time.Now()) }) })
	}
	if err != nil {
		return blob.Info{}, s.failed("create", name, err)
	}
	// The server's clock is the one that temporary files have their age by.
	s.stale.Do(func() { s.active.Go(func() { s.removeStale(info.Modified) }) })
	return info, nil
}

func (s *Store) create(ctx context.Context, name string, content blob.Content) (info blob.Info, err error) {
	if strings.Contains(s.opts.root, "/.snapshot/") { // HDFS refuses these with several different exceptions
		return blob.Info{}, hadoop.ErrSnapshot
	}
	// Spares the writing; the rename decides.
	err = s.do(ctx, "create", name, func(c *client) error {
		_, err := c.Stat(s.path(name))
		if err == nil {
			return permanent(fs.ErrExist)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err = s.belowFile(c, name, err); errors.Is(err, fs.ErrNotExist) {
			err = permanent(fmt.Errorf("%w: a part of the name is a file", fs.ErrExist))
		}
		return err
	})
	if err != nil {
		return blob.Info{}, err
	}
	err = s.retry(ctx, "create", name, func() error {
		found, err := s.attempt(ctx, name, content)
		if err == nil {
			info = infoOf(name, statusOf(found))
		}
		return err
	})
	return info, err
}

// attempt writes the file once, under a new temporary name (H3), and renames it.
func (s *Store) attempt(ctx context.Context, name string, content blob.Content) (_ os.FileInfo, err error) {
	u := &unit{store: s, path: s.path(path.Join(temporaryDir, rand.Text()))}
	defer func() {
		if err != nil {
			s.active.Go(u.discard)
		}
	}()
	if err := s.call(ctx, func() error { return u.create(ctx) }); err != nil {
		return nil, err
	}
	if err = u.write(ctx, content); err == nil {
		err = u.close(ctx)
	}
	if err != nil {
		if ctx.Err() == nil { // so no call was abandoned
			err = u.blame(ctx, err)
		}
		return nil, err
	}
	if err := s.call(ctx, u.verify); err != nil {
		return nil, err
	}
	return u.info, s.commit(ctx, u, name)
}

// unit is one attempt at one file.
type unit struct {
	store *Store
	path  string

	mu     sync.Mutex // held by each call into the library: one that was given up on may still run
	client *client
	writer *hdfs.FileWriter
	closed bool // the writer's Close was called
	failed bool // a Write, or a Close that did not say "replicating", failed: nothing the writer says counts any more
	bytes  int64
	sum    *fileChecksum
	info   os.FileInfo
}

// create opens the temporary file.
func (u *unit) create(ctx context.Context) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if ctx.Err() != nil { // discard may have run
		return context.Cause(ctx)
	}
	return u.store.with(ctx, u.createWith)
}

func (u *unit) createWith(c *client) (err error) {
	s := u.store
	replication := cmp.Or(s.opts.Replication, c.defaults.Replication)
	blockBytes := cmp.Or(s.opts.BlockBytes, c.defaults.BlockSize)
	u.client, u.sum = c, newFileChecksum(blockBytes)
	u.writer, err = c.CreateFile(u.path, replication, blockBytes, 0o644)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) { // the latter, too, if the root has gone
		if err := s.makeFolder(c, s.path(temporaryDir)); err != nil {
			return err
		}
		u.writer, err = c.CreateFile(u.path, replication, blockBytes, 0o644)
	}
	return err
}

// write hands the content to the library. The content is read here, so that nothing reads it when Create has returned.
func (u *unit) write(ctx context.Context, content blob.Content) error {
	from, err := content()
	if err != nil {
		return permanent(fmt.Errorf("read the content: %w", err))
	}
	defer from.Close()
	var chunk bytes.Buffer
	for {
		chunk.Reset()
		n, readErr := io.CopyN(&chunk, from, writeBytes) // io.ReadFull would hide the content's own io.ErrUnexpectedEOF
		if n > 0 {
			if err := u.store.call(ctx, func() error { return u.writeChunk(chunk.Bytes()) }); err != nil {
				return err
			}
		}
		if readErr == io.EOF {
			return nil
		}
		if readErr != nil {
			return permanent(fmt.Errorf("read the content: %w", readErr))
		}
	}
}

func (u *unit) writeChunk(chunk []byte) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	n, err := u.writer.Write(chunk)
	if err == nil && n < len(chunk) {
		err = io.ErrShortWrite
	}
	if err != nil {
		u.failed = true
		return u.client.check(err)
	}
	u.bytes += int64(n)
	_, err = u.sum.Write(chunk)
	return err
}

// close completes the file. The library's "replicating" only says: not yet.
func (u *unit) close(ctx context.Context) error {
	start := time.Now()
	defer u.store.session.lastBlocks.Delete(u.path)
	for n := 1; ; n++ {
		err := u.store.call(ctx, u.closeOnce)
		if !errors.Is(err, errReplicating) {
			return err
		}
		u.store.opts.Logger.Debug("HDFS has not completed a file yet", "file", u.path)
		if took := time.Since(start); took > u.store.opts.CallTimeout {
			return fmt.Errorf("HDFS received all bytes of the file but had not completed it after %v", took.Round(time.Second))
		}
		if err := retry.Sleep(ctx, retry.Nth(n, firstCloseWait, lastCloseWait)); err != nil {
			return err
		}
	}
}

var errReplicating = errors.New("replicating")

func (u *unit) closeOnce() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.closed = true
	if block := u.block(); block != nil { // Close sets its length before it calls complete
		u.store.session.lastBlocks.Store(u.path, block.Get(fieldOf(block, "b")).Message().Interface())
	}
	err := u.writer.Close()
	if hdfs.IsErrReplicating(err) {
		return errReplicating
	}
	if err != nil {
		u.failed = true
	}
	return u.client.check(err)
}

// verify asks the NameNode for the length and the DataNodes for the checksum (H1).
func (u *unit) verify() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.failed {
		return errors.New("the file is incomplete")
	}
	r, err := u.client.Open(u.path)
	if err != nil {
		return u.lost(err)
	}
	defer r.Close()
	info := r.Stat()
	if err := u.store.usable(info); err != nil {
		return err
	}
	if info.Size() != u.bytes {
		return fmt.Errorf("%w: %d bytes were written, the file has %d", blob.ErrCorrupt, u.bytes, info.Size())
	}
	if u.bytes > 0 {
		if err := u.verifyChecksum(r); err != nil {
			return err
		}
	}
	u.info = info
	return nil
}

func (u *unit) verifyChecksum(r *hdfs.FileReader) error {
	stored, err := r.Checksum()
	if err != nil {
		return u.lost(err)
	}
	if !bytes.Equal(stored, u.sum.sum()) {
		return fmt.Errorf("%w: the DataNodes' checksum differs from that of the bytes written", blob.ErrCorrupt)
	}
	return nil
}

// lost takes the absence of the temporary file for what it is: a reason to write it again.
func (u *unit) lost(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the temporary file %s has disappeared", u.path)
	}
	return u.client.check(err)
}

// commit renames the file to its name. A reply may be lost: then the file's id says whether it has arrived.
func (s *Store) commit(ctx context.Context, u *unit, name string) error {
	id := statusOf(u.info).GetFileId()
	err := s.do(ctx, "create", name, func(c *client) error {
		for range maxFolders {
			if again, err := s.rename(c, u.path, name, id); err != nil || !again {
				return err
			}
		}
		return errors.New("the destination folder keeps being removed")
	})
	if err != nil && err != errGone { // which is worth another attempt at the whole
		return permanent(err)
	}
	return err
}

// maxFolders bounds how often a folder is made that others remove because it is empty.
const maxFolders = 10

var errGone = errors.New("the temporary file has disappeared")

// rename makes one attempt. again: the target's folder was missing and is there now.
func (s *Store) rename(c *client, temporary, name string, id uint64) (again bool, err error) {
	final := s.path(name)
	err = renameExclusive(c.namenode, temporary, final)
	var refused hdfs.Error
	if !errors.As(err, &refused) {
		return false, c.check(err)
	}
	there, statErr := c.Stat(final)
	switch meaning, _ := translate(err); {
	case statErr == nil && statusOf(there).GetFileId() == id:
		return false, nil // an earlier attempt, whose reply was lost
	case statErr == nil:
		return false, permanent(fs.ErrExist)
	case !errors.Is(statErr, fs.ErrNotExist):
		return false, s.belowFile(c, name, statErr)
	case !errors.Is(meaning, fs.ErrNotExist):
		return false, err
	}
	// The source or the target's folder is missing.
	if _, err := c.Stat(temporary); errors.Is(err, fs.ErrNotExist) {
		return false, permanent(errGone)
	} else if err != nil {
		return false, c.check(err)
	}
	if path.Dir(name) == "." { // its folder is the root, which has the temporary file
		return true, nil
	}
	if err := s.makeFolder(c, path.Dir(final)); !errors.Is(err, fs.ErrNotExist) { // else a Remove has taken an empty one meanwhile
		return true, c.check(err)
	}
	return true, nil
}

// discard ends the library's work on the file and removes it. What it cannot remove now is removed when it is stale.
func (u *unit) discard() {
	u.mu.Lock() // waits for a call that was given up on
	defer u.mu.Unlock()
	if u.client == nil {
		return
	}
	if u.writer != nil && !u.closed {
		_ = u.writer.Close() // once, whatever it says: it ends the library's goroutines
	}
	ctx, cancel := context.WithTimeout(context.Background(), u.store.opts.CallTimeout) // also after Close has begun
	defer cancel()
	err := u.store.with(ctx, func(c *client) error { return remove(c.namenode, u.path) })
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		u.store.opts.Logger.Warn("cannot remove a temporary file on HDFS yet", "file", u.path, "err", err)
	}
}

// removeStale removes the temporary files that dead processes have left. Were one in use after all, its rename would fail and the
// file be written again. now is by the server's clock.
func (s *Store) removeStale(now time.Time) {
	all, _ := s.Temporaries(s.life)
	for _, info := range all {
		if now.Sub(info.Modified) > s.opts.staleAfter {
			_ = s.with(s.life, func(c *client) error { return remove(c.namenode, s.path(info.Name)) })
		}
	}
}
