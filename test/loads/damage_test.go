package loads

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/replica"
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

// bereft is the only member of a partition, and has lost the file of a sealed load.
type bereft struct{ ingestedLeader }

func (bereft) Status() replica.Status           { return replica.Status{} }
func (bereft) TouchedBytes() int64              { return 0 }
func (bereft) IngestedLoad() (load.State, bool) { return load.State{}, false }
func (b bereft) Load(string) (load.State, bool) { return b.ActiveLoad() }

func (bereft) ActiveLoad() (load.State, bool) {
	return load.State{ID: "l", Phase: load.Sealed, Made: true, Files: []load.File{{}}}, true
}

func (bereft) Missing(_ string, files []load.File) ([]load.File, error) { return files, nil }

func (bereft) IngestLoad(_ string, _ hlc.Timestamp, done func(load.State, error)) {
	done(load.State{}, load.ErrMissing)
}

func TestSealedLoadWithoutFilesFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		l := node.NewLoads(node.LoadsOptions{
			Self: 1, Leaders: slowNode{}.Leaders,
			Find: func(keys.PartitionID) node.Loader { return bereft{} }, Each: func(visit func(node.Loader)) { visit(bereft{}) },
		})
		go func() { _ = l.Run(ctx) }()
		if err := (&load.Driver{Nodes: l, Load: "l"}).Ingest(ctx, 0); !errors.Is(err, load.ErrLost) {
			t.Error(err)
		}
	})
}
