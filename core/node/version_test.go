package node

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

func TestClusterVersionIsStoredAndNeverFalls(t *testing.T) {
	w := newWorld(t)
	for _, step := range []struct{ told, want metaapi.ClusterVersion }{{0, 1}, {2, 2}, {0, 2}} {
		w.meta.reply.ClusterVersion = step.told
		w.beat()
		w.beat()
		stored, err := OpenIdentity(w.files, "c1", 3, nil)
		if err != nil {
			t.Fatal(err)
		}
		if w.ClusterVersion() != step.want || stored.ClusterVersion() != step.want || w.meta.last.Versions.Stored != step.want {
			t.Fatalf("told %d: has %d, stored %d, reports %+v", step.told, w.ClusterVersion(), stored.ClusterVersion(), w.meta.last.Versions)
		}
	}
}
