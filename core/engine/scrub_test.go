package engine

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// TestScrubFindsEveryFlip: whichever block of a table is damaged, and nothing where none is.
func TestScrubFindsEveryFlip(t *testing.T) {
	mem := vfs.NewMem()
	_, table := manyBlocks(t, mem)
	size := len(readFile(t, mem, table))
	e := mustOpen(t, testDir, Options{FS: mem})
	read := 0
	must(t, e.Scrub(func(bytes int) error { read += bytes; return nil }))
	if read < size*9/10 {
		t.Fatalf("of %d bytes %d were read", size, read)
	}
	must(t, e.Close())
	for offset := 0; offset < size-newFooterBytes; offset += 1 + size/60 {
		flip(t, mem, table, offset)
		fatal := make(chan error, 1)
		e, err := Open(testDir, Options{FS: mem, OnFatal: func(err error) { fatal <- err }})
		if err == nil {
			if err = e.Scrub(func(int) error { return nil }); !errors.Is(err, ErrFailed) || !errors.Is(waitFatal(t, fatal), ErrCorrupt) {
				t.Errorf("byte %d of %d is damaged: the scrub got %v", offset, size, err)
			}
			if err == nil || !strings.Contains(err.Error(), table) {
				t.Errorf("the error does not name the table: %v", err)
			}
			_ = e.Close()
		}
		flip(t, mem, table, offset)
	}
}

// newFooterBytes are not covered by a checksum; what they say is checked when the table is opened.
const newFooterBytes = 53

func TestScrubEnds(t *testing.T) {
	mem := vfs.NewMem()
	manyBlocks(t, mem)
	e := mustOpen(t, testDir, Options{FS: mem})
	stop := errors.New("stop")
	if err := e.Scrub(func(int) error { return stop }); !errors.Is(err, stop) || e.failure.tripped() {
		t.Fatalf("got %v, failure %v", err, e.failure.err())
	}
	waiting, goOn, ended := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		first := true
		ended <- e.Scrub(func(int) error {
			if first {
				first = false
				close(waiting)
				<-goOn
			}
			return nil
		})
	}()
	<-waiting
	closed := make(chan error, 1)
	go func() { closed <- e.Close() }()
	testenv.Await(t, "the engine to close", e.users.shutting)
	close(goOn)
	if err := <-ended; !errors.Is(err, ErrClosed) {
		t.Fatalf("the scrub got %v", err)
	}
	must(t, <-closed)
}

// TestScrubOfTablesThatGo: compactions take tables away while they are read.
func TestScrubOfTablesThatGo(t *testing.T) {
	mem := vfs.NewMem()
	e := mustOpen(t, testDir, Options{FS: mem, DisableAutomaticCompactions: true})
	for i := range uint64(5) {
		put(t, e, i+1, row("h", "s"), value(1, "v"))
		must(t, e.Flush())
	}
	compacted := false
	must(t, e.Scrub(func(int) error {
		if !compacted {
			compacted = true
			must(t, e.db.Compact(row("h", ""), row("i", ""), false))
			testenv.Await(t, "the tables to be removed", func() bool {
				names, err := mem.List(testDir)
				must(t, err)
				left := 0
				for _, name := range names {
					if strings.HasSuffix(name, tableSuffix) {
						left++
					}
				}
				return left <= 2
			})
		}
		return nil
	}))
	if !compacted {
		t.Error("nothing was read")
	}
}
