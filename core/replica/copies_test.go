package replica

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// spoil flips a bit in the middle of the largest file in dir whose name contains part.
func spoil(t *testing.T, fs vfs.FS, dir, part string) {
	t.Helper()
	var path string
	var size int64
	names, _ := fs.List(dir)
	for _, name := range names {
		if info, err := fs.Stat(filepath.Join(dir, name)); err == nil && strings.Contains(name, part) && info.Size() > size {
			path, size = filepath.Join(dir, name), info.Size()
		}
	}
	f, err := fs.OpenReadWrite(path)
	if err != nil {
		t.Errorf("no %s among %v: %v", part, names, err)
		return
	}
	data, _ := io.ReadAll(f)
	data[size/2] ^= 1
	if _, err := f.WriteAt(data, 0); errors.Join(err, f.Close()) != nil {
		t.Error(err)
	}
}

// fillBlocks writes a table of many blocks.
func fillBlocks(t *testing.T, g *Group) {
	t.Helper()
	value, rng := make([]byte, 4<<10), rand.NewChaCha8([32]byte{})
	for i := range 20 {
		_, _ = rng.Read(value)
		if r := put(g, key(i), string(value)); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	flush(t, g)
}

// tapped calls before ahead of each transfer.
type tapped struct {
	Transport
	before func(h transport.SnapshotHeader, dir string) error
}

func (w tapped) SendSnapshot(ctx context.Context, to keys.NodeID, h transport.SnapshotHeader, dir string) error {
	if err := w.before(h, dir); err != nil {
		return err
	}
	return w.Transport.SendSnapshot(ctx, to, h, dir)
}

// senderAndLearner returns a leader with rows, and an empty replica that join adds to its group.
func senderAndLearner(t *testing.T, before func(h transport.SnapshotHeader, dir string) error) (g, learner *Group, join func()) {
	c := emptyCluster(t, 2, func(n *node) {
		n.opts = func(o *HostOptions) { o.Transport, o.DisableAutomaticCompaction = tapped{o.Transport, before}, true }
	})
	c.table = `{"id":1,"streams":[{"name":"s"}]}`
	c.create(1)
	g = c.leader()
	fillBlocks(t, g)
	if err := c.nodes[1].host.Create(Spec{ID: idOf(c, 2)}); err != nil {
		t.Fatal(err)
	}
	return g, c.nodes[1].host.Group(c.p), func() {
		order(t, func() error { return g.AddLearner(Member{Number: 2, Node: 2}, g.Status().ConfIndex) })
	}
}

func TestDamageDoesNotTravelInASnapshot(t *testing.T) {
	for name, before := range map[string]func(transport.SnapshotHeader, string) error{
		"found by the receiver": func(transport.SnapshotHeader, string) error { return nil },
		"found on the way out": func(h transport.SnapshotHeader, dir string) error {
			for _, file := range h.Files {
				f, err := h.Open(filepath.Join(dir, file.Name))
				if err != nil {
					return err
				}
				if _, err = io.Copy(io.Discard, f); errors.Join(err, f.Close()) != nil {
					return err
				}
			}
			t.Error("an older receiver would have got all files")
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			g, learner, join := senderAndLearner(t, before)
			spoil(t, g.host.disk.fs, g.eng.opened.Load().Dir(), ".sst")
			join()
			testenv.Await(t, "an outcome", func() bool { return g.Failure() != nil || learner.applied.Load() > 0 })
			if !errors.Is(g.Failure(), engine.ErrCorrupt) || learner.applied.Load() > 0 || learner.Failure() != nil {
				t.Errorf("sender: %v; receiver at %d: %v", g.Failure(), learner.applied.Load(), learner.Failure())
			}
		})
	}
}

func TestDamagedCopyQuarantinesNobody(t *testing.T) {
	for _, part := range []string{".sst", "MANIFEST", "CURRENT", heldName} {
		t.Run(part, func(t *testing.T) {
			var sent atomic.Int32
			var fs vfs.FS
			g, learner, join := senderAndLearner(t, func(h transport.SnapshotHeader, dir string) (err error) {
				if sent.Add(1) == 1 {
					for _, f := range h.Files { // no longer links to the live files
						path := filepath.Join(dir, f.Name)
						err = errors.Join(err, vfs.Copy(fs, path, "copy"), fs.Rename("copy", path))
					}
					spoil(t, fs, dir, part)
				}
				return err
			})
			fs = g.host.disk.fs
			join()
			testenv.Await(t, "a snapshot", func() bool { return learner.VerifiedWithin(time.Hour) || learner.Failure() != nil })
			if err := errors.Join(g.Failure(), learner.Failure(), learner.Verify(damage.Unpaced)); err != nil || sent.Load() < 2 {
				t.Errorf("after %d snapshots: %v", sent.Load(), err)
			}
		})
	}
}
