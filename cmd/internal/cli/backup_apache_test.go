package cli_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/jars"
)

// wantContent runs a command, which must print the number and the digest of the rows.
func wantContent(t *testing.T, line string, rows table) {
	t.Helper()
	hasher := digest.NewHasher(digest.Options{Stored: true, Content: true})
	for key, v := range rows {
		testenv.Must(t, hasher.Add([]byte(key), v))
	}
	var got struct {
		Rows   int
		Digest string `json:"content_digest"`
	}
	testenv.Must(t, json.Unmarshal([]byte(output(t, line+" -o json")), &got))
	if want := hasher.Digest().Sum.String(); got.Rows != len(rows) || got.Digest != want {
		t.Errorf("%s: got %+v, want %d rows with digest %s", line, got, len(rows), want)
	}
}

// exportForApache returns the bulk-load folder of the rows, after checking that it converts back to them.
func exportForApache(t *testing.T, rows table, partitions int) string {
	t.Helper()
	dir := t.TempDir()
	wantContent(t, fmt.Sprintf("backup export %s --as apache --apache-table-id 7 --partitions %d --to %s", backUp(t, rows), partitions, dir), rows)
	wantContent(t, fmt.Sprintf("bulkload build --from-pegasus file://%s --data-version 1 --table t --to file://%s", dir, t.TempDir()), rows)
	return dir + "/t"
}

func TestExportForApacheConvertsBack(t *testing.T) {
	for seed, partitions := range []int{4, 0, 16} {
		folder := exportForApache(t, randomTable(uint64(seed)), partitions)
		info, err := os.ReadFile(folder + "/bulk_load_info")
		if want := fmt.Sprintf(`{"app_id":7,"app_name":"t","partition_count":%d}`, max(partitions, 2)); string(info) != want {
			t.Errorf("got %s, %v; want %s", info, err, want)
		}
	}
}

// Seed 0 has one row, so three partitions hold only a placeholder.
//
//suite:norace
func TestRocksDB6IngestsTheExport(t *testing.T) {
	testenv.Slow(t)
	for seed, partitions := range []int{4, 8} {
		rows, ingested := randomTable(uint64(seed)), t.TempDir()
		for i := range 20 * seed { // long keys change the block size
			rows[string(keys.Encode([]byte("long"), fmt.Appendf(nil, "%060000d", i)))] = mutation.Value{Timetag: written(false)}
		}
		_, err := jars.ApacheRocksDB.Run(t.Context(), "../../../internal/apache/testdata/Apache.java", "ingest", exportForApache(t, rows, partitions), ingested)
		testenv.Must(t, err)
		wantContent(t, fmt.Sprintf("bulkload build --from-pegasus file://%s --table t --to file://%s", ingested, t.TempDir()), rows)
	}
}

func TestToApacheAndBackOnACluster(t *testing.T) {
	pegasus, _ := clitest.OnANode(t)
	dir := t.TempDir()
	pegasus("table create t --partitions 8 --env default_ttl=1d", app.ExitOK, "")
	pegasus("kv set t views counter/0/+1.2.a 5", app.ExitOK, "")
	for i := range 20 {
		pegasus(fmt.Sprintf("kv set t k%d s v", i), app.ExitOK, "")
	}
	pegasus("backup create --tables t --to file://"+dir+"/backups --wait", app.ExitOK, "")

	export := "backup export file://" + dir + "/backups latest t --to " + dir + "/onebox --as "
	pegasus(export+"apache", app.ExitUsage, "--apache-table-id")
	pegasus(export+"parquet --partitions 2", app.ExitUsage, "need --as apache")
	export += "apache --apache-table-id 3 --partitions 2"
	pegasus(export+" --dry-run", app.ExitOK, "would")
	if said := pegasus(export, app.ExitOK, `do not sum them`); !strings.Contains(said, "default_ttl=86400") {
		t.Errorf("the envs are not named:\n%s", said)
	}
	pegasus(export, app.ExitPrecondition, "choose another folder")

	pegasus("bulkload start file://"+dir+"/onebox/t --table t --wait", app.ExitFailed, "--from-pegasus")
	restore := "restore start --table back --from-pegasus file://" + dir + "/onebox --via file://" + dir + "/via --wait"
	pegasus(restore, app.ExitUsage, "--data-version")
	restore += " --data-version 1"
	pegasus(restore+" --dry-run", app.ExitOK, "no rows were read")
	pegasus(restore+" --dry-run --scratch "+dir+"/missing", app.ExitPrecondition, "--scratch")
	pegasus(restore+" --env default_tll=60", app.ExitPrecondition, "default_tll")
	pegasus(restore+" --env default_ttl=1h", app.ExitOK, "")
	pegasus("table env get back", app.ExitOK, "3600")
	pegasus("kv count back", app.ExitOK, "21")
}
