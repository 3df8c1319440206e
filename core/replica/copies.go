package replica

import (
	"bufio"
	"context"
	"errors"
	"io"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// Files are verified on both sides of a copy. A damaged copy is discarded, and only casts suspicion on
// the original: a replica is quarantined for what it finds in its own live files.

// inspect reads a checkpoint's applied state, its configuration, and the index up to which its
// streams need no log.
func (d *disk) inspect(dir string) (applied engine.Applied, c conf, held uint64, err error) {
	e, err := d.openReadOnly(dir)
	if err != nil {
		return engine.Applied{}, conf{}, 0, err
	}
	defer e.Close()
	if c, err = readConf(e); err != nil {
		return engine.Applied{}, conf{}, 0, err
	}
	m, err := readMetadata(e)
	if err == nil {
		held = m.streams.held()
	}
	return e.Applied(), c, held, err
}

// verifyCopy reads all of a checkpoint from the disk: its MANIFEST, tables and retained log.
func (d *disk) verifyCopy(dir string, wait damage.Wait) error {
	e, err := d.openReadOnly(dir)
	if err != nil {
		return err
	}
	defer e.Close()
	if err := errors.Join(damage.CheckManifest(d.fs, dir, false), e.Scrub(wait)); err != nil {
		return err
	}
	return d.verifyHeld(dir, wait)
}

// verifyHeld reads the HELD file in dir, if there is one.
func (d *disk) verifyHeld(dir string, wait damage.Wait) error {
	f, err := damage.OpenUncached(d.fs, filepath.Join(dir, heldName))
	if isNotExist(err) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	r := bufio.NewReaderSize(f, 64<<10)
	head, err := readHeldHead(r)
	for next := head.base.Index + 1; err == nil && next <= head.last; {
		chunk, failed := readHeld(r, next, head.last)
		next, err = next+uint64(len(chunk)), errors.Join(failed, wait(heldChunkBytes))
	}
	return err
}

// whileOpen returns a Wait that does not throttle, and ends with ctx or the replica.
func whileOpen(ctx context.Context, closed func() bool) damage.Wait {
	return func(int) error {
		if closed() {
			return ErrClosed
		}
		return ctx.Err()
	}
}

// checkBlocks verifies the checksums of a table on the disk.
func (d *disk) checkBlocks(path string) error {
	if f, err := damage.OpenUncached(d.fs, path); err == nil {
		_ = f.Close()
	}
	f, err := damage.OpenChecked(d.fs, path)
	if err != nil {
		return err
	}
	_, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, f, make([]byte, copyBytes))
	return errors.Join(err, f.Close())
}

// snapshotFiles makes and sends the checkpoints of a snapshotSender. That is slow, and needs no Group.mu.
type snapshotFiles struct {
	id        keys.ReplicaID
	dir       string // of the replica
	disk      *disk
	eng       *guardedEngine
	held      *heldLog
	transport Transport
	mono      func() int64
	closed    func() bool
}

func (f *snapshotFiles) make() (*outgoing, error) {
	dir := f.disk.newDir(f.dir, "snap")
	err := f.eng.use(func(e *engine.Engine) error {
		if f.closed() {
			return ErrClosed
		}
		return e.Checkpoint(dir)
	})
	if err != nil {
		return nil, err
	}
	applied, c, held, err := f.disk.inspect(dir)
	if err == nil {
		err = f.held.write(dir, held, applied.Index)
	}
	if err != nil {
		f.disk.removeDir(dir)
		return nil, err
	}
	return &outgoing{index: applied.Index, term: applied.Term, state: c.state(), dir: dir, madeAt: f.mono()}, nil
}

// header describes the files of a job's checkpoint.
func (f *snapshotFiles) header(j job) (h transport.SnapshotHeader, err error) {
	msg, err := proto.Marshal(j.send)
	if err != nil {
		return h, err
	}
	h = transport.SnapshotHeader{Group: f.id.Partition, FromMember: f.id.Member, ToMember: j.send.GetTo(), Msg: msg}
	names, err := f.disk.fs.List(j.out.dir)
	if err != nil {
		return h, err
	}
	for _, name := range names {
		info, err := f.disk.fs.Stat(filepath.Join(j.out.dir, name))
		if err != nil {
			return h, err
		}
		if info.IsDir() || name == "LOCK" {
			continue
		}
		h.Files = append(h.Files, transport.FileInfo{Name: name, Bytes: info.Size()})
		h.TotalBytes += info.Size()
	}
	return h, nil
}

// send sends a checkpoint, and reports whether an error is the checkpoint's own. Its blocks are verified
// on the way out, since an older receiver installs whatever arrives. A receiver that has discarded a
// snapshot simply needs another, so everything is verified before a second one.
func (f *snapshotFiles) send(ctx context.Context, j job, h transport.SnapshotHeader) (damaged bool, err error) {
	wait := whileOpen(ctx, f.closed)
	if j.feeding.again {
		err = f.disk.verifyCopy(j.out.dir, wait)
	} else {
		err = damage.CheckManifest(f.disk.fs, j.out.dir, false)
	}
	if err == nil {
		h.Open = func(path string) (io.ReadCloser, error) { return damage.OpenChecked(f.disk.fs, path) }
		if err = f.transport.SendSnapshot(ctx, j.node, h, j.out.dir); !errors.Is(err, damage.ErrTable) {
			return false, err
		}
	}
	return !exhausted(err) && wait(0) == nil, err
}
