package process

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Backups, point-in-time restores and bulk loads work in an erasure-coded folder and an encryption zone.
func TestWebHDFS(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	hdfs := services.RunHDFS(t, services.HDFSOptions{DataNodes: 3, Keys: true})
	striped, zone, err := hdfs.MakeSpecialFolders(t.Context())
	succeed(t, err)
	_, metas := processes(t)
	rows := filepath.Join(t.TempDir(), "rows.csv")
	succeed(t, os.WriteFile(rows, []byte("hash_key,sort_key,value\nk,s,loaded\n"), 0o600))
	for _, parent := range []string{striped, zone} {
		o, table, root := storageOperator{t, metas}, parent[1:], hdfs.WebURL()+parent
		folder := root + "/backups"
		c, _ := openTable(t, metas, table, 2)
		defer c.Close()

		o.must(exitFailed, "which needs WebHDFS: use webhdfs://", "archive start "+table+" --to hdfs://"+hdfs.Address+parent)
		o.must(exitOK, "", "bulkload build --input "+rows+" --table "+table+" --to "+root+"/set")
		o.must(exitOK, "", "bulkload start "+root+"/set --wait --table "+table)
		o.await(exitOK, "loaded", "kv get "+table+" k s")

		o.must(exitOK, "", "archive start "+table+" --wait-timeout 3m --to "+folder) // five JVMs share the cores
		o.must(exitOK, "", "backup create --wait --tables "+table+" --to "+folder)
		o.await(exitOK, "", "kv set "+table+" k after right")
		restore := "restore start --source " + table + " --table " + table + "2 --exact " + time.Now().UTC().Format(time.RFC3339Nano) + " --from " + folder
		o.await(exitOK, "", "kv set "+table+" k after wrong")
		o.await(exitOK, "", restore+" --dry-run")
		o.must(exitOK, "", restore+" --wait")
		o.await(exitOK, "loaded", "kv get "+table+"2 k s")
		o.await(exitOK, "right", "kv get "+table+"2 k after")
		o.must(exitOK, "", "backup verify "+folder)
		o.must(exitOK, "", "backup gc "+folder)
		o.must(exitFailed, "is inside the backup folder", "backup create --wait --tables "+table+" --to "+folder+"/backups")
	}
}
