package transport

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// makeSnapshot writes files of these sizes and announces them.
func makeSnapshot(t *testing.T, sizes ...int) (h SnapshotHeader, dir string) {
	t.Helper()
	rnd := rand.New(rand.NewPCG(7, 8))
	dir = t.TempDir()
	h = SnapshotHeader{Group: group, FromMember: 1, ToMember: 2, Msg: []byte{1, 2, 3}}
	for i, size := range sizes {
		content := make([]byte, size)
		for j := range content {
			content[j] = byte(rnd.Uint32())
		}
		name := fmt.Sprintf("%06d.sst", i)
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
		h.Files = append(h.Files, FileInfo{Name: name, Bytes: int64(size)})
		h.TotalBytes += int64(size)
	}
	return h, dir
}

func expectSameFiles(t *testing.T, h SnapshotHeader, a, b string) {
	t.Helper()
	for _, f := range h.Files {
		want, err1 := os.ReadFile(filepath.Join(a, f.Name))
		got, err2 := os.ReadFile(filepath.Join(b, f.Name))
		if err1 != nil || err2 != nil || !bytes.Equal(want, got) {
			t.Errorf("%s differs (%v, %v)", f.Name, err1, err2)
		}
	}
}

func TestSnapshotArrives(t *testing.T) {
	nodes := loopbackNodes(t, 2, nil)
	h, dir := makeSnapshot(t, 0, 1, snapshotChunkBytes, 3*snapshotChunkBytes+17, 100)
	if err := nodes[0].SendSnapshot(t.Context(), 2, h, dir); err != nil {
		t.Fatal(err)
	}
	select { // I5: the handler knows before the sender does
	case f := <-nodes[1].finished:
		if f.err != nil || f.from != 1 || f.header.Group != group || !bytes.Equal(f.header.Msg, h.Msg) {
			t.Errorf("%+v", f)
		}
		expectSameFiles(t, h, dir, f.dir)
	default:
		t.Error("the sender succeeded before the handler was told")
	}
}

func TestSnapshotWithoutFiles(t *testing.T) {
	nodes := loopbackNodes(t, 2, nil)
	h, dir := makeSnapshot(t)
	if err := nodes[0].SendSnapshot(t.Context(), 2, h, dir); err != nil {
		t.Error(err)
	}
}

// syncChecker is an FS that notes what was synced, and can be told to fail.
type syncChecker struct {
	osFS
	mu     sync.Mutex
	synced map[string]bool
	fail   func(op, name string) error
}

func (c *syncChecker) Create(name string) (File, error) {
	f, err := c.osFS.Create(name)
	return &checkedFile{File: f, fs: c, name: filepath.Base(name)}, err
}

func (c *syncChecker) note(op, name string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fail != nil {
		if err := c.fail(op, name); err != nil {
			return err
		}
	}
	c.synced[name] = op == "sync" // a later write takes it back
	return nil
}

func (c *syncChecker) SyncDir(dir string) error {
	return errors.Join(c.note("sync", filepath.Base(dir)), c.osFS.SyncDir(dir))
}

type checkedFile struct {
	File
	fs   *syncChecker
	name string
}

func (f *checkedFile) Write(b []byte) (int, error) {
	if err := f.fs.note("write", f.name); err != nil {
		return 0, err
	}
	return f.File.Write(b)
}

func (f *checkedFile) Sync() error { return errors.Join(f.fs.note("sync", f.name), f.File.Sync()) }

func TestSnapshotIsSyncedWhenItIsFinished(t *testing.T) {
	fs := &syncChecker{synced: map[string]bool{}}
	nodes := loopbackNodes(t, 2, func(o *Options) { o.FS = fs })
	h, dir := makeSnapshot(t, 10, 2*snapshotChunkBytes)
	if err := nodes[0].SendSnapshot(t.Context(), 2, h, dir); err != nil {
		t.Fatal(err)
	}
	names := []string{filepath.Base(receive(t, "the end", nodes[1].finished).dir)}
	for _, f := range h.Files {
		names = append(names, f.Name)
	}
	for _, name := range names {
		if !fs.synced[name] {
			t.Errorf("%s was not synced", name)
		}
	}
}

func TestSnapshotDiskErrors(t *testing.T) {
	h, dir := makeSnapshot(t, 10, 2*snapshotChunkBytes)
	for _, at := range []struct{ op, name string }{
		{"write", h.Files[0].Name}, {"write", h.Files[1].Name}, {"sync", h.Files[1].Name}, {"sync", "target"},
	} {
		t.Run(at.op+" "+at.name, func(t *testing.T) {
			fs := &syncChecker{synced: map[string]bool{}, fail: func(op, name string) error {
				if op == at.op && name == at.name {
					return errors.New("input/output error")
				}
				return nil
			}}
			nodes := loopbackNodes(t, 2, func(o *Options) { o.FS = fs })
			nodes[1].dir = filepath.Join(nodes[1].dir, "target")
			err := nodes[0].SendSnapshot(t.Context(), 2, h, dir)
			var remote *RemoteError
			if !errors.As(err, &remote) || !strings.Contains(remote.Message, "input/output error") {
				t.Errorf("sender: %v", err)
			}
			if f := receive(t, "the end", nodes[1].finished); f.err == nil {
				t.Error("finished without an error")
			}
		})
	}
}

func TestSnapshotRefusedByHandler(t *testing.T) {
	nodes := loopbackNodes(t, 2, nil)
	nodes[1].begin = func(h SnapshotHeader) error { return fmt.Errorf("group %s has no replica here", h.Group) }
	h, dir := makeSnapshot(t, 10)
	err := nodes[0].SendSnapshot(t.Context(), 2, h, dir)
	var remote *RemoteError
	if !errors.As(err, &remote) || !strings.Contains(remote.Message, "group 2.5 has no replica here") {
		t.Errorf("%v", err)
	}
	if len(nodes[1].finished) != 0 {
		t.Error("a snapshot that never began was finished")
	}
}

func TestSnapshotFileExists(t *testing.T) {
	nodes := loopbackNodes(t, 2, nil)
	h, dir := makeSnapshot(t, 10)
	testenv.WriteFile(t, filepath.Join(nodes[1].dir, h.Files[0].Name), "precious")
	if err := nodes[0].SendSnapshot(t.Context(), 2, h, dir); err == nil {
		t.Error("a file was overwritten")
	}
	if f := receive(t, "the end", nodes[1].finished); !errors.Is(f.err, os.ErrExist) {
		t.Errorf("%v", f.err)
	}
}

// Every byte of the stream matters, wherever it is damaged: in a header, in data, in a hash.
func TestSnapshotDamagedOnTheWay(t *testing.T) {
	h, dir := makeSnapshot(t, 1000, 1000)
	var clean *faultyConn
	if err := faultyPair(t, func(c *faultyConn) { clean = c })[0].SendSnapshot(t.Context(), 2, h, dir); err != nil {
		t.Fatal(err)
	}
	for flipAt := clean.first; flipAt < clean.written; flipAt += 83 { // from right behind the handshake
		nodes := faultyPair(t, func(c *faultyConn) { c.flipAt = flipAt })
		if err := nodes[0].SendSnapshot(t.Context(), 2, h, dir); err == nil {
			t.Errorf("byte %d damaged, and the sender succeeded", flipAt)
		}
		for _, n := range nodes {
			n.stop()
		}
		for range len(nodes[1].finished) {
			if f := <-nodes[1].finished; f.err == nil {
				t.Errorf("byte %d damaged, and the receiver succeeded", flipAt)
			}
		}
	}
}

func TestSnapshotCutOffMidway(t *testing.T) {
	h, dir := makeSnapshot(t, 100_000, 100_000)
	for _, endAt := range []int64{700, 50_000, 150_000, 200_300} {
		nodes := faultyPair(t, func(c *faultyConn) { c.endAt = endAt })
		if err := nodes[0].SendSnapshot(t.Context(), 2, h, dir); err == nil {
			t.Errorf("cut at %d, and the sender succeeded", endAt)
		}
		if f := receive(t, "the end", nodes[1].finished); f.err == nil {
			t.Errorf("cut at %d, and the receiver succeeded", endAt)
		}
	}
}

// faultyPair are two nodes, whose connections are spoiled.
func faultyPair(t *testing.T, spoil func(*faultyConn)) []*node {
	return loopbackNodes(t, 2, func(o *Options) {
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			var d net.Dialer
			conn, err := d.DialContext(ctx, "tcp", addr)
			if err != nil {
				return nil, err
			}
			c := &faultyConn{Conn: conn, flipAt: -1, endAt: -1}
			spoil(c)
			return c, nil
		}
	})
}

func TestSnapshotOfTheWrongSize(t *testing.T) {
	nodes := loopbackNodes(t, 2, nil)
	for _, change := range []int64{-1, 1} {
		h, dir := makeSnapshot(t, 1000)
		h.Files[0].Bytes += change
		h.TotalBytes += change
		nodes[1].dir = t.TempDir()
		if err := nodes[0].SendSnapshot(t.Context(), 2, h, dir); err == nil {
			t.Errorf("file is %d bytes off, and the sender succeeded", change)
		}
		if f := receive(t, "the end", nodes[1].finished); f.err == nil {
			t.Errorf("file is %d bytes off, and the receiver succeeded", change)
		}
	}
}

// A sender that lies about content is found out by the hash of the whole file, though every chunk is right.
func TestSnapshotHashOfTheWholeFile(t *testing.T) {
	nodes := loopbackNodes(t, 2, nil)
	h, _ := makeSnapshot(t, 1000)
	s := openSender(t, nodes[0], h)
	chunk := newFrame(chunkHeadBytes + 1000)
	if err := readChunk(bytes.NewReader(make([]byte, 1000)), sha256.New(), 0, 0, chunk); err != nil {
		t.Fatal(err)
	}
	for _, frame := range [][]byte{chunk, fileEndFrame(0, make([]byte, hashBytes))} {
		if err := s.write(frame); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.await(kindSnapshotResult); err == nil {
		t.Error("succeeded")
	}
	if f := receive(t, "the end", nodes[1].finished); !errors.Is(f.err, ErrCorrupt) {
		t.Errorf("%v", f.err)
	}
}

// openSender is a sender whose snapshot node 2 has accepted.
func openSender(t *testing.T, from *node, h SnapshotHeader) *snapshotSender {
	t.Helper()
	conn, err := from.dialStream(t.Context(), 2, snapshotStream)
	if err != nil {
		t.Fatal(err)
	}
	s := &snapshotSender{t: from.Transport, conn: conn, header: h, answers: make(chan answerFrame), gone: make(chan struct{})}
	var listener sync.WaitGroup
	listener.Go(s.listen)
	t.Cleanup(func() {
		close(s.gone)
		conn.Close()
		listener.Wait()
	})
	header, err := headerFrame(h, "")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.write(header), s.await(kindSnapshotAccept)); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSnapshotFramesOutOfOrder(t *testing.T) {
	h, _ := makeSnapshot(t, 1000, 1000)
	chunk := func(file int, offset int64, n int) []byte {
		frame := newFrame(chunkHeadBytes + n)
		if err := readChunk(bytes.NewReader(make([]byte, n)), sha256.New(), file, offset, frame); err != nil {
			t.Fatal(err)
		}
		return frame
	}
	for name, frame := range map[string][]byte{
		"another file":        chunk(1, 0, 10),
		"another offset":      chunk(0, 10, 10),
		"beyond the end":      chunk(0, 0, 1001),
		"nothing":             chunk(0, 0, 0),
		"the end too early":   payloadFrame(kindSnapshotEnd, nil),
		"the hash too early":  fileEndFrame(0, make([]byte, hashBytes)),
		"a frame without use": payloadFrame(kindMessages, nil),
	} {
		t.Run(name, func(t *testing.T) {
			nodes := loopbackNodes(t, 2, nil)
			s := openSender(t, nodes[0], h)
			if err := s.write(frame); err != nil {
				t.Fatal(err)
			}
			var remote *RemoteError
			if err := s.await(kindSnapshotResult); !errors.As(err, &remote) {
				t.Errorf("sender: %v", err)
			}
			if f := receive(t, "the end", nodes[1].finished); !errors.Is(f.err, ErrCorrupt) {
				t.Errorf("receiver: %v", f.err)
			}
		})
	}
}

func TestSnapshotHeaderCheck(t *testing.T) {
	file := func(name string, n int64) FileInfo { return FileInfo{Name: name, Bytes: n} }
	for _, v := range []struct {
		total int64
		files []FileInfo
		ok    bool
	}{
		{0, nil, true},
		{3, []FileInfo{file("a", 1), file("..b", 2)}, true},
		{3, []FileInfo{file("a", 1), file("a", 2)}, false},
		{3, []FileInfo{file("a", 4)}, false},
		{3, []FileInfo{file("a", 2)}, false},
		{3, []FileInfo{file("a", -1), file("b", 4)}, false},
		{-1, []FileInfo{file("a", -1)}, false},
		{1001, []FileInfo{file("a", 1001)}, false},
		{1, []FileInfo{file("", 1)}, false},
		{1, []FileInfo{file(".", 1)}, false},
		{1, []FileInfo{file("..", 1)}, false},
		{1, []FileInfo{file("../a", 1)}, false},
		{1, []FileInfo{file("a/b", 1)}, false},
		{1, []FileInfo{file(`a\b`, 1)}, false},
		{1, []FileInfo{file("a\x00b", 1)}, false},
		{1, []FileInfo{file(strings.Repeat("a", 256), 1)}, false},
		{0, make([]FileInfo, snapshotMaxFiles+1), false},
	} {
		h := SnapshotHeader{Group: group, TotalBytes: v.total, Files: v.files}
		if err := h.check(1000); (err == nil) != v.ok {
			t.Errorf("total %d, files %.200v: %v", v.total, v.files, err)
		}
	}
}

// The rate is one for all snapshots of a node, and holds; time is simulated.
func TestSnapshotRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perSecond, size = 100_000, 500_000
		nodes := memNodes(t, newMemNet(), 3, func(o *Options) { o.SnapshotBytesPerSecond = perSecond })
		h, dir := makeSnapshot(t, size)
		begin := time.Now()
		var sends sync.WaitGroup
		for _, to := range []keys.NodeID{2, 3} {
			sends.Go(func() {
				if err := nodes[0].SendSnapshot(t.Context(), to, h, dir); err != nil {
					t.Error(err)
				}
			})
		}
		sends.Wait()
		took, want := time.Since(begin), time.Duration(2*size)*time.Second/perSecond
		if took < want*9/10 || took > want*11/10 {
			t.Errorf("two snapshots took %s, want %s", took, want)
		}
	})
}

func TestSnapshotsInParallelAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newMemNet()
		nodes := memNodes(t, network, 3, func(o *Options) { o.SnapshotSends, o.SnapshotReceives = 1, 1 })
		hold, began := make(chan struct{}), make(chan struct{}, 10)
		nodes[2].begin = func(SnapshotHeader) error {
			began <- struct{}{}
			<-hold
			return errors.New("enough")
		}
		h, dir := makeSnapshot(t, 10)
		results := make(chan error, 2)
		for range 2 {
			go func() { results <- nodes[0].SendSnapshot(t.Context(), 3, h, dir) }()
		}
		receive(t, "the first to begin", began)
		synctest.Wait()
		if len(began) != 0 {
			t.Error("two at once, where one was allowed")
		}
		var refusal *RefusedError
		if err := nodes[1].SendSnapshot(t.Context(), 3, h, dir); !errors.As(err, &refusal) || refusal.Reason != ReasonBusy {
			t.Errorf("a second receive: %v", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := nodes[0].SendSnapshot(ctx, 3, h, dir); !errors.Is(err, context.Canceled) {
			t.Errorf("waiting for its turn with a context that has ended: %v", err)
		}
		close(hold)
		receive(t, "the first result", results)
		receive(t, "the second result", results)
	})
}

// hangingFS hangs in one kind of call until it is let go.
type hangingFS struct {
	osFS
	letGo chan struct{}
}

func (f hangingFS) SyncDir(string) error { <-f.letGo; return nil }

func (f hangingFS) Open(name string) (io.ReadCloser, error) {
	file, err := f.osFS.Open(name)
	return hangingReader{file, f.letGo}, err
}

type hangingReader struct {
	io.ReadCloser
	letGo chan struct{}
}

func (r hangingReader) Read(b []byte) (int, error) { <-r.letGo; return r.ReadCloser.Read(b) }

// Whoever stops, the other gives up after StallTimeout.
func TestSnapshotStalls(t *testing.T) {
	for name, hangs := range map[string]keys.NodeID{"sender": 1, "receiver": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				letGo := make(chan struct{})
				nodes := memNodes(t, newMemNet(), 2, func(o *Options) {
					if o.Self == hangs {
						o.FS = hangingFS{letGo: letGo}
					}
				})
				h, dir := makeSnapshot(t, 10)
				sent := make(chan error, 1)
				begin := time.Now()
				go func() { sent <- nodes[0].SendSnapshot(t.Context(), 2, h, dir) }()
				var err error
				if hangs == 1 {
					err = receive(t, "the receiver to give up", nodes[1].finished).err
				} else {
					err = receive(t, "the sender to give up", sent)
				}
				if took := time.Since(begin); !errors.Is(err, ErrStalled) || took > nodes[0].opts.StallTimeout+time.Second {
					t.Errorf("after %s: %v", took, err)
				}
				close(letGo)
			})
		})
	}
}

// When either node is stopped in the middle, both sides end with an error.
func TestSnapshotEndsWithItsNode(t *testing.T) {
	for stopped := range 2 {
		synctest.Test(t, func(t *testing.T) {
			nodes := memNodes(t, newMemNet(), 2, func(o *Options) { o.SnapshotBytesPerSecond = 10_000 })
			h, dir := makeSnapshot(t, 1_000_000)
			sent := make(chan error, 1)
			go func() { sent <- nodes[0].SendSnapshot(t.Context(), 2, h, dir) }()
			time.Sleep(5 * time.Second)
			nodes[stopped].stop()
			if err := receive(t, "the sender", sent); err == nil || stopped == 0 && !errors.Is(err, ErrClosed) {
				t.Errorf("node %d stopped, sender: %v", stopped+1, err)
			}
			if f := receive(t, "the receiver", nodes[1].finished); f.err == nil {
				t.Errorf("node %d stopped, and the receiver succeeded", stopped+1)
			}
		})
	}
}

func TestSnapshotCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := memNodes(t, newMemNet(), 2, func(o *Options) { o.SnapshotBytesPerSecond = 10_000 })
		h, dir := makeSnapshot(t, 1_000_000)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := nodes[0].SendSnapshot(ctx, 2, h, dir); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v", err)
		}
		if f := receive(t, "the receiver", nodes[1].finished); f.err == nil {
			t.Error("the receiver succeeded")
		}
	})
}

// slowFinish is a handler that needs an hour to verify a snapshot.
type slowFinish struct{ Handler }

func (h slowFinish) FinishSnapshot(from keys.NodeID, header SnapshotHeader, dir string, err error) {
	time.Sleep(time.Hour)
	h.Handler.FinishSnapshot(from, header, dir, err)
}

// A transfer may take a day, and the control plane's snapshot overtakes it.
func TestSnapshotThatTakesADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const bytesPerSecond = 160
		received := 0
		nodes := memNodes(t, newMemNet(), 2, func(o *Options) {
			o.SnapshotBytesPerSecond, o.SnapshotSends, o.SnapshotReceives = bytesPerSecond, 1, 1
			o.Handler = slowFinish{o.Handler}
			o.OnSnapshotProgress = func(_ SnapshotHeader, bytes int) { received += bytes }
		})
		h, dir := makeSnapshot(t, 24*3600*bytesPerSecond)
		sent := make(chan error, 1)
		go func() { sent <- nodes[0].SendSnapshot(t.Context(), 2, h, dir) }()
		time.Sleep(time.Minute)
		if err := nodes[0].SendSnapshot(t.Context(), 2, SnapshotHeader{}, dir); err != nil || len(sent) > 0 {
			t.Errorf("the control plane's snapshot did not go first: error %v", err)
		}
		if err := <-sent; err != nil || int64(received) != h.TotalBytes {
			t.Errorf("%d of %d bytes reported, error %v", received, h.TotalBytes, err)
		}
	})
}

func TestSnapshotRateChangesMidway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := memNodes(t, newMemNet(), 2, func(o *Options) { o.SnapshotBytesPerSecond = 1000 })
		h, dir := makeSnapshot(t, 1_000_000)
		time.AfterFunc(10*time.Second, func() { nodes[0].SetSnapshotRate(1_000_000) })
		began := time.Now()
		if err := nodes[0].SendSnapshot(t.Context(), 2, h, dir); err != nil || time.Since(began) > time.Minute {
			t.Errorf("after %v of simulated time: %v", time.Since(began), err)
		}
	})
}

// A sender that freezes or vanishes closes no connection. Its slots go to other senders all the same.
func TestSilentSenderLosesItsSlots(t *testing.T) {
	h, dir := makeSnapshot(t, 1000)
	header, err := headerFrame(h, "")
	if err != nil {
		t.Fatal(err)
	}
	chunk := payloadFrame(kindSnapshotChunk, make([]byte, chunkHeadBytes+500))
	for name, sent := range map[string][]byte{
		"within the header": header[:1],
		"within a chunk":    slices.Concat(header, chunk[:100]),
		"between chunks":    slices.Concat(header, chunk),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := memNodes(t, newMemNet(), 3, func(o *Options) { o.Handler = ownDirs{o.Handler, t} })
				for range cap(nodes[1].receives) {
					conn, err := nodes[0].dialStream(t.Context(), 2, snapshotStream)
					if err != nil {
						t.Fatal(err)
					}
					defer conn.Close()
					go io.Copy(io.Discard, conn) // as the socket's buffer would
					if _, err := conn.Write(sent); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(nodes[1].opts.StallTimeout - time.Second)
				if err := nodes[2].SendSnapshot(t.Context(), 2, h, dir); err == nil || !strings.Contains(err.Error(), "snapshot.parallel") {
					t.Errorf("while the slots are taken: %v", err)
				}
				time.Sleep(lingerTimeout + 2*time.Second)
				if taken := len(nodes[1].receives); taken > 0 {
					t.Errorf("%d slots are still taken", taken)
				}
				if err := nodes[2].SendSnapshot(t.Context(), 2, h, dir); err != nil {
					t.Errorf("after the stall timeout: %v", err)
				}
			})
		})
	}
}

// ownDirs is a handler that gives each snapshot a new directory.
type ownDirs struct {
	Handler
	t *testing.T
}

func (h ownDirs) BeginSnapshot(keys.NodeID, SnapshotHeader) (string, error) {
	return h.t.TempDir(), nil
}
