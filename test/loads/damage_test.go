package loads

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/load"
)

func TestFileThatIsDamagedWhileItWaitsIsBuiltAgain(t *testing.T) {
	t.Parallel()
	c, builds := &cluster{t: t, partitions: 1, id: 1}, 0
	c.makers = map[string]load.Maker{"numbers": func(ctx context.Context, s load.Stage, o load.Order, progress func(int64, int64)) (load.Files, error) {
		out, err := c.numbers(ctx, s, o, progress)
		if builds++; builds > 1 || err != nil {
			return out, err
		}
		fs, scratch, _ := s.Scratch(o.Load)
		f, err := fs.OpenReadWrite(filepath.Join(filepath.Dir(scratch), out.Files[0].XXH64+".sst"))
		if err != nil {
			return out, err
		}
		data := make([]byte, out.Files[0].Bytes)
		_, _ = f.ReadAt(data, 0)
		data[len(data)/3] ^= 1
		_, err = f.WriteAt(data, 0)
		return out, errors.Join(err, f.Close())
	}}
	startCluster(c, 1)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	d := &load.Driver{Nodes: c.control(), Load: "l1", Table: tableID, Cluster: 1, Pause: 10 * time.Millisecond}
	_, err := d.Start(ctx, false, 1<<20)
	must(t, err)
	_, err = d.Make(ctx, "numbers", json.RawMessage("2000"), func(int64, int64, string) {})
	must(t, err)
	must(t, d.Seal(ctx))
	must(t, d.Ingest(ctx, 0))
	if got := len(c.rows()); got != 2000 {
		t.Errorf("%d rows", got)
	}
}
