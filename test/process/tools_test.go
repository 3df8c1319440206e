package process

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// The calls of Apache Pegasus's admin-cli back a table up, restore it under another name, and load a set into it, all by the same jobs as the verbs.
func TestToolsDriveJobs(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, metas := processes(t)
	c, users := openTable(t, metas, "users", 4)
	defer c.Close()
	const rows = 200
	for i := range rows {
		if err := users.Set(t.Context(), fmt.Appendf(nil, "user-%d", i), []byte("s"), []byte("written")); err != nil {
			t.Fatal(err)
		}
	}
	ask := func(name string, args, result wire.Message) {
		t.Helper()
		lead := leadingMeta(t, metas)
		defer lead.Close()
		if err := lead.Call(t.Context(), &wire.Request{Name: name}, args, result); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	folder := "file://" + t.TempDir()

	var list wire.ListAppsResponse
	ask(wire.RPCListApps, &wire.ListAppsRequest{}, &list)
	var refused, made wire.StartBackupAppResponse
	ask(wire.RPCStartBackupApp, &wire.StartBackupAppRequest{AppID: list.Infos[0].AppID, BackupProviderType: "hdfs_zjy"}, &refused)
	if refused.Err != wire.ErrInvalidParameters || refused.HintMessage == "" {
		t.Errorf("an unknown provider: %+v", refused)
	}
	ask(wire.RPCStartBackupApp, &wire.StartBackupAppRequest{AppID: list.Infos[0].AppID, BackupProviderType: folder, BackupPath: "daily"}, &made)
	if made.Err != wire.ErrOK || made.BackupID == nil {
		t.Fatalf("start a backup: %+v", made)
	}
	testenv.Eventually(t, "the backup", func(context.Context) error {
		var status wire.QueryBackupStatusResponse
		ask(wire.RPCQueryBackupStatus, &wire.QueryBackupStatusRequest{AppID: list.Infos[0].AppID, BackupID: made.BackupID}, &status)
		if status.Err != wire.ErrOK || len(status.BackupItems) != 1 || status.BackupItems[0].EndTimeMS == 0 {
			return fmt.Errorf("%+v", status)
		}
		if item := status.BackupItems[0]; item.IsBackupFailed || item.AppName != "users" || item.BackupPath != folder+"/daily" {
			t.Fatalf("%+v", item)
		}
		return nil
	})

	restore := wire.StartRestoreRequest{
		ClusterName: "torture", TimeStamp: *made.BackupID, AppName: "users", AppID: list.Infos[0].AppID, NewAppName: "again",
		BackupProviderName: folder, RestorePath: "daily",
	}
	var table wire.CreateAppResponse
	if ask(wire.RPCStartRestore, &restore, &table); table.Err != wire.ErrOK || table.AppID <= list.Infos[0].AppID {
		t.Fatalf("start a restore: %+v", table)
	}
	var again *client.Table
	testenv.Eventually(t, "the restored table, with leaders", func(ctx context.Context) (err error) {
		if again, err = c.Table(ctx, "again"); err == nil {
			_, err = again.Count(ctx, client.ScanOptions{})
		}
		return err
	})
	for i := range rows {
		if got, err := again.Get(t.Context(), fmt.Appendf(nil, "user-%d", i), []byte("s")); err != nil || string(got) != "written" {
			t.Fatalf("row %d of the restored table is %q, %v", i, got, err)
		}
	}
	restore.TimeStamp++
	restore.NewAppName = "never"
	if ask(wire.RPCStartRestore, &restore, &table); table.Err != wire.ErrObjectNotFound {
		t.Errorf("a restore of no backup: %+v", table)
	}

	// Those tools look for the files of a table in ROOT/CLUSTER/TABLE.
	root := filepath.Join(t.TempDir(), "sets", "torture")
	if err := os.MkdirAll(root, 0o755); err != nil {
		t.Fatal(err)
	}
	set := writeUsers(t, 4, rows)
	if err := os.Rename(set[len("file://"):], filepath.Join(root, "again")); err != nil {
		t.Fatal(err)
	}
	var started wire.StartBulkLoadResponse
	ask(wire.RPCStartBulkLoad, &wire.StartBulkLoadRequest{
		AppName: "again", ClusterName: "torture", FileProviderType: "file://" + filepath.Dir(filepath.Dir(root)), RemoteRootPath: "sets",
	}, &started)
	if started.Err != wire.ErrOK {
		t.Fatalf("start a load: %+v", started)
	}
	testenv.Eventually(t, "the load", func(context.Context) error {
		var status wire.QueryBulkLoadStatusResponse
		ask(wire.RPCQueryBulkLoadStatus, &wire.QueryBulkLoadStatusRequest{AppName: "again"}, &status)
		if len(status.PartitionsStatus) != 4 || len(status.BulkLoadStates) != 4 || len(status.BulkLoadStates[0]) != 3 || status.AppStatus != wire.BulkLoadSucceed {
			return fmt.Errorf("%+v", status)
		}
		return nil
	})
	if got, err := again.Get(t.Context(), []byte("user-7"), []byte("s")); err != nil || string(got) != "loaded" {
		t.Errorf("after the load the row is %q, %v", got, err)
	}
	var control wire.ControlBulkLoadResponse
	if ask(wire.RPCControlBulkLoad, &wire.ControlBulkLoadRequest{AppName: "again", Type: wire.BulkLoadControlCancel}, &control); control.Err != wire.ErrInactiveState {
		t.Errorf("cancel what has ended: %+v", control)
	}
}

// leadingMeta is a connection to the member of the control plane that leads. The caller must close it.
func leadingMeta(t *testing.T, metas []string) (lead *rpc.Client) {
	t.Helper()
	testenv.Eventually(t, "a leader of the control plane", func(ctx context.Context) error {
		for _, m := range metas {
			c := rpc.NewClient(m, rpc.ClientOptions{})
			var list wire.ListAppsResponse
			if err := c.Call(ctx, &wire.Request{Name: wire.RPCListApps}, &wire.ListAppsRequest{}, &list); err == nil && list.Err == wire.ErrOK {
				lead = c
				return nil
			}
			_ = c.Close()
		}
		return fmt.Errorf("none of %v leads", metas)
	})
	return lead
}
