package cluster

import (
	"context"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// fourAside has two partitions, each with two replicas of one row that are set aside.
type fourAside struct {
	app.Cluster
	sdk   *client.Client
	child *admin.Recovery
}

func (c fourAside) Open(ctx context.Context, table string) (*client.Table, error) {
	return c.sdk.Table(ctx, table)
}

func (c fourAside) Partitions(context.Context, string) ([]admin.Partition, error) {
	aside := []admin.SetAside{{Node: 1, Member: 1}, {Node: 2, Member: 2}}
	return []admin.Partition{{Aside: aside}, {Index: 1, Aside: aside}, {Index: 2, Recovery: c.child}}, nil
}

func (fourAside) Readable(_ context.Context, _ string, q *salvage.Query) (*salvage.Answer, error) {
	a, row := new(salvage.Answer), salvage.Row{Key: []byte{0, 1, 'k'}, Value: mutation.AppendValue(nil, mutation.Value{Timetag: 2})}
	if q.Rows != nil && q.Rows.Contains(row.Key) {
		a.Page.Range, a.Page.Rows = *q.Rows, []salvage.Row{row}
	}
	return a, nil
}

func TestSaveAsideTriesAnUnreadableLivePartitionOnce(t *testing.T) {
	live, err := clienttest.Start(clienttest.Options{Nodes: 1})
	testenv.Must(t, err)
	defer live.Close()
	testenv.Must(t, live.CreateTable("t", 2))
	sdk, err := client.Open(t.Context(), client.Options{Metas: live.Metas()})
	testenv.Must(t, err)
	defer sdk.Close()
	var failed atomic.Bool
	live.SetFault(func(r clienttest.Request) clienttest.Action {
		if r.Name == wire.RPCGet && !failed.Swap(true) {
			return clienttest.Answer(wire.ErrHandlerNotFound)
		}
		return clienttest.Action{}
	})
	var stderr strings.Builder
	list, err := saveAside(t.Context(), &app.App{Stderr: &stderr}, fourAside{sdk: sdk}, "t", filepath.Join(t.TempDir(), "rows"))
	testenv.Must(t, err)
	if len(list) != 4 || list[0].Error == "" || list[1].Error == "" || list[2].Saved+list[3].Saved != 2 || !strings.Contains(stderr.String(), "live table") {
		t.Errorf("%+v, stderr %q", list, &stderr)
	}
	failed.Store(false)
	list, err = saveAside(t.Context(), &app.App{Stderr: &stderr}, fourAside{sdk: sdk, child: new(admin.Recovery)}, "t", filepath.Join(t.TempDir(), "rows"))
	if err != nil || list.missed() != nil || list[0].Saved != 1 {
		t.Errorf("with a partition that has no replica left: %+v, %v", list, err)
	}
}
