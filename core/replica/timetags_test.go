package replica

import (
	"bytes"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/vfs/errorfs"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/disk/diskread"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// sortedRows returns puts of cluster 2 in key order.
func sortedRows(n int, ts hlc.Timestamp, value string) (rows []mutation.Mutation) {
	for i := range n {
		rows = append(rows, theirs(key(i), ts, value))
	}
	slices.SortFunc(rows, func(a, b mutation.Mutation) int { return bytes.Compare(a.Key, b.Key) })
	return rows
}

func TestReceiveComparesManyRows(t *testing.T) {
	for _, sorted := range []bool{true, false} {
		g, ts := newLinked(t, 1).leader(), hlc.Of(time.Now())
		rows := sortedRows(3*tagsPerRead, ts, "received")
		var present []mutation.Mutation
		want := map[string]string{}
		for four := range slices.Chunk(rows, 4) { // the second of each is absent
			present = append(present, theirs(four[0].Key, ts+1, "newer"), theirs(four[2].Key, ts-1, "older"), theirs(four[3].Key, ts+1, ""))
			for i, value := range []string{"newer", "received", "received", "tombstone of 2"} {
				want[string(four[i].Key)] = value
			}
		}
		check(t, receive(g, 0, 1, present...), stream.Apply, 1, 0)
		if !sorted {
			slices.Reverse(rows)
		}
		check(t, receive(g, 1, 2, rows...), stream.Apply, 2, len(rows)/2)
		for k, value := range want {
			if got := stored(t, g, []byte(k)); got != value {
				t.Fatalf("sorted %t: row %q is %q, want %q", sorted, k, got, value)
			}
		}
	}
}

func TestReceiveReadsColdRowsTogetherAndWithoutLatches(t *testing.T) {
	var held atomic.Bool
	var waiting atomic.Int32
	disk := make(chan struct{})
	release := sync.OnceFunc(func() { close(disk) })
	defer release()
	c := newCluster(t, 1)
	n := c.nodes[0]
	n.stop()
	n.opts = func(o *HostOptions) {
		o.FS = errorfs.Wrap(o.FS, errorfs.InjectorFunc(func(op errorfs.Op, _ string) error {
			// The engine also reads its tables in the background.
			if op == errorfs.OpFileReadAt && held.Load() && bytes.Contains(debug.Stack(), []byte("(*Engine).Timetag")) {
				waiting.Add(1)
				<-disk
			}
			return nil
		}))
	}
	n.start()
	c.table = linkedTable
	c.create(1)
	g, ts := c.leader(), hlc.Of(time.Now())-1e6
	const count = 2 * diskread.Width
	check(t, receive(g, 0, 1, sortedRows(count, ts, strings.Repeat("a block ", 1000))...), stream.Apply, 1, 0)
	testenv.Must(t, put(g, key(count), "newer than the record").Err)
	testenv.Must(t, g.eng.flush())
	stored(t, g, key(count)) // opens the table

	rows := sortedRows(count, ts+1, "theirs")
	slices.Reverse(rows)
	held.Store(true)
	g.host.lookups.Waiting = held.Load
	result := make(chan ReceivedResult, 1)
	go func() { result <- receive(g, 1, 2, rows...) }()
	testenv.Await(t, "concurrent reads", func() bool {
		if waiting.Load() == 1 {
			waiting.Add(-1)
			disk <- struct{}{}
		}
		return waiting.Load() >= diskread.Width
	})
	written := rows[0].Key // its timetag has been read
	testenv.Must(t, put(g, written, "ours").Err)
	release()
	check(t, <-result, stream.Apply, 2, 1)
	if first, last := stored(t, g, written), stored(t, g, rows[count-1].Key); first != "ours" || last != "theirs" {
		t.Errorf("the rows are %q and %q, want ours and theirs", first, last)
	}
}
