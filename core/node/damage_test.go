package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/wire"
)

// TestDamageIsNotShownToClients: the replica that finds it sends them to look for another one.
func TestDamageIsNotShownToClients(t *testing.T) {
	for name, ask := range map[string]struct {
		code wire.ErrorCode
		req  string
		args wire.Message
	}{
		"read":       {wire.ErrObjectNotFound, wire.RPCGet, &wire.KeyRequest{Key: enc("g", "0500")}},
		"long read":  {wire.ErrObjectNotFound, wire.RPCSortkeyCount, &wire.KeyRequest{Key: []byte("g")}},
		"evaluation": {wire.ErrObjectNotFound, wire.RPCIncr, &wire.IncrRequest{Key: enc("g", "0500"), Increment: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			r := w.add(1)
			r.eng = damagedEngine(t)
			conn := &fakeConn{}
			w.handler.serve(conn, packed(t, &wire.Request{Name: ask.req, AppID: 2, PartitionIndex: 1}, ask.args))
			for w.handler.reads.step(t.Context()) {
			}
			if got := conn.state(t); got != string(ask.code) {
				t.Errorf("answered %q", got)
			}
		})
	}
}

// damagedEngine holds rows of hash key h, in blocks that no longer match their checksums.
func damagedEngine(t *testing.T) *engine.Engine {
	t.Helper()
	mem := vfs.NewMem()
	e, err := engine.Open("db", engine.Options{FS: mem})
	if err != nil {
		t.Fatal(err)
	}
	b := e.NewBatch()
	for i := range 1000 {
		b.Put(enc("g", fmt.Sprintf("%04d", i)), mutation.Value{Timetag: hlc.NewTimetag(1, 1, false), Data: []byte("value")})
	}
	b.SetApplied(engine.Applied{Index: 1, Term: 1})
	defer b.Close()
	err = errors.Join(e.Commit(b), e.Flush(), e.Close())
	if err != nil {
		t.Fatal(err)
	}
	names, err := mem.List("db")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, ".sst") {
			damage(t, mem, "db/"+name)
		}
	}
	if e, err = engine.Open("db", engine.Options{FS: mem}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() }) // it has failed by then
	return e
}

// damage flips a bit of every few rows.
func damage(t *testing.T, fs vfs.FS, name string) {
	t.Helper()
	f, err := fs.OpenReadWrite(name)
	if err != nil {
		t.Fatal(err)
	}
	var b [1]byte
	for off := int64(100); off < 7_000 && err == nil; off += 1000 {
		if _, err = f.ReadAt(b[:], off); err == nil {
			_, err = f.WriteAt([]byte{b[0] ^ 1}, off)
		}
	}
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}
