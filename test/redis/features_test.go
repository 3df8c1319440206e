//go:build release && soak

package redis

import (
	"context"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

func TestFeast(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), pythonWith(t, "features"), absolute(t, "testdata/feature_store.py"),
		startGateway(t, startSite(t, false), "features", "--hashes"))
	cmd.Dir = t.TempDir()
	if got := output(t, cmd); !strings.HasSuffix(got, "ok\n") {
		t.Errorf("it printed %q", got)
	}
}

// The programs of docs/examples/feature-store, on a secured pair whose writer is then killed.
func TestFeaturesFromSpark(t *testing.T) {
	example := absolute(t, "../../docs/examples/feature-store")
	ctx, dir, python := t.Context(), t.TempDir(), pythonFor(t, example+"/requirements.txt")
	kafka, err := embedded.Start(embedded.Options{})
	testenv.Must(t, err)
	t.Cleanup(func() { kafka.Close() })
	sites, err := twosites.Start(ctx, twosites.Options{Binary: rig.Binary(t), Dir: t.TempDir(), Broker: kafka.Addresses[0], Nodes: 1, Tables: 1, Paired: true})
	t.Cleanup(func() { testenv.Must(t, sites.Close()) })
	testenv.Must(t, err)
	pegasus := func(args ...string) error {
		_, err := harness.Output(sites.Command(ctx, append(args, "--context", twosites.Names[0])...))
		return err
	}
	testenv.Must(t, pegasus("table", "create", "features", "--partitions", "4", "--replicas", "1"))
	caFile, certFile, keyFile := gatewayCertificate(t)
	addr, set := testenv.FreeAddr(t), "file://"+filepath.Join(dir, "set")

	output(t, exec.CommandContext(ctx, "make", "-C", "../..", "spark"))
	submit := exec.CommandContext(ctx, filepath.Join(filepath.Dir(python), "spark-submit"), "--conf", "spark.ui.enabled=false",
		"--jars", absolute(t, "../../spark/connector/target/pegasus-spark.jar"), example+"/compute_features.py", set)
	submit.Dir, submit.Env = dir, append(os.Environ(), "SPARK_LOCAL_IP=127.0.0.1", "PYSPARK_PYTHON="+python, "PYSPARK_DRIVER_PYTHON="+python)
	output(t, submit)
	testenv.Must(t, sites.AwaitReady(ctx, 1))
	testenv.Must(t, pegasus("bulkload", "start", set, "--table", "features", "--wait"))
	testenv.Must(t, sites.Await(ctx, func() error { return sites.Run(ctx, 1, nil, "kv", "get", "features", "user:7", "orders") }))
	testenv.Must(t, sites.AwaitReady(ctx, 1))

	rowsAddr := testenv.FreeAddr(t)
	config, err := client.TLSFiles(caFile, "", "")()
	testenv.Must(t, err)
	token, err := client.TokenFile(sites.TokenFile(twosites.Application))()
	testenv.Must(t, err)
	rows := api{&http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}, "https://" + rowsAddr + "/v1", token}
	serve(t, sites.Command(context.Background(), "redis", "--table", "features", "--hashes", "--context", twosites.Both,
		"--listen", addr, "--rows-listen", rowsAddr, "--tls-cert", certFile, "--tls-key", keyFile), addr)
	read := func() {
		testenv.Eventually(t, "read", func(ctx context.Context) error {
			reader := exec.CommandContext(ctx, python, example+"/read_features.py", "7")
			reader.Env = append(os.Environ(), "FEATURES_URL=rediss://:"+url.QueryEscape(token)+"@"+addr+"?ssl_ca_certs="+caFile)
			out, err := harness.Output(reader)
			if err == nil && string(out) != "user 7: {'orders': 10, 'spent': 450}\n" {
				t.Errorf("it printed %q", out)
			}
			return err
		})
		rows.want(t, "GET", "/row?hash_key=user:7&sort_key=spent", "", http.StatusOK, "450")
	}
	read()
	sites.Clusters[0].Kill()
	read()
}
