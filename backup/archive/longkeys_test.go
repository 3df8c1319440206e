package archive

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// The file begins with a short key, so its rows need a second table with larger blocks.
func TestLoadOfLongKeysIsReplayedWithASmallIndex(t *testing.T) {
	const rows = 500
	fs := vfs.NewMem()
	w, err := engine.NewTableWriter(fs, "load.sst")
	must(t, err)
	must(t, w.Add(keys.Encode([]byte("short"), nil), mutation.Value{Timetag: 2}))
	for i := range rows {
		must(t, w.Add(keys.Encode([]byte(strings.Repeat("k", 60000)), fmt.Appendf(nil, "%04d", i)), mutation.Value{Timetag: 2}))
	}
	must(t, w.Close())
	eng, err := engine.Open("engine", engine.Options{FS: fs})
	must(t, err)
	defer eng.Close()

	r := &replayer{eng: eng, fs: fs, table: "replay.sst"}
	must(t, r.loadTable(t.Context(), "load.sst", 2))
	digest, err := eng.Digest(t.Context(), engine.DigestOptions{})
	must(t, err)
	contents, err := eng.Contents()
	must(t, err)
	if digest.Rows != rows+1 || contents.IndexBytes > 10<<20 {
		t.Errorf("%d rows, and %d bytes of indexes", digest.Rows, contents.IndexBytes)
	}
}
