package cli_test

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestStartIsChecked(t *testing.T) {
	cluster, err := clienttest.Start(clienttest.Options{})
	testenv.Must(t, err)
	defer cluster.Close()
	testenv.Must(t, cluster.CreateTable("t", 2))
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer taken.Close()
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PEGASUS_CLIENT_CONTEXTS_FILE", filepath.Join(dir, "contexts.yaml"))
	testenv.Must(t, os.WriteFile("password", []byte("sesame\n"), 0o600))
	testenv.Must(t, os.WriteFile("blank", []byte("\n"), 0o600))

	for _, c := range []struct {
		secured bool
		flags   string
		code    int
		want    string
	}{
		{false, "--table t --dry-run", app.ExitOK, "serve table t to Redis clients at 127.0.0.1:6379"},
		{false, "--dry-run", app.ExitUsage, "--table is required"},
		{false, "--table other --dry-run", app.ExitPrecondition, "pegasus table create other"},
		{false, "--table t --dry-run --geo-table index", app.ExitPrecondition, "pegasus table create index"},
		{false, "--table u --table t --dry-run", app.ExitOK, "only the last --table is served"},
		{false, "--table t --dry-run --database sessions", app.ExitUsage, "want NUMBER=TABLE"},
		{false, "--table t --dry-run --database 0=u", app.ExitUsage, "with --table"},
		{false, "--table t --dry-run --database 1=u --database 1=v", app.ExitUsage, "already has table u"},
		{false, "--table t --dry-run --geo-table g --database 1=g", app.ExitUsage, "is the geo index"},
		{false, "--table t --dry-run --all-tables", app.ExitUsage, "needs --rows-listen"},
		{false, "--table t --dry-run --all-tables --rows-listen :0", app.ExitUsage, "read and write every table"},
		{false, "--table t --dry-run --geo-table t", app.ExitUsage, "must differ"},
		{false, "--table t --dry-run --geo-table index --hashes", app.ExitUsage, "--hashes excludes --geo-table"},
		{false, "--table t --dry-run --rows-listen :0", app.ExitUsage, "--rows-listen :0 lets anyone on the network"},
		{false, "--table t --listen 127.0.0.1:0 --rows-listen " + taken.Addr().String(), app.ExitPrecondition, "another address with --rows-listen"},
		{false, "reindex --table t", app.ExitUsage, "--table and --geo-table are required"},
		{false, "reindex --table t --geo-table t", app.ExitUsage, "must differ"},
		{false, "reindex --table t --geo-table index", app.ExitPrecondition, "pegasus table create index"},
		{false, "--table t --dry-run --listen 6379", app.ExitUsage, "want HOST:PORT"},
		{false, "--table t --dry-run --pipeline 0", app.ExitUsage, "want 1 to 1024"},
		{false, "--table t --dry-run --max-connections 0", app.ExitUsage, "want at least 1"},
		{false, "--table t --listen " + taken.Addr().String(), app.ExitPrecondition, "choose another address"},

		{false, "--table t --dry-run --listen :0", app.ExitUsage, "lets anyone on the network"},
		{false, "--table t --dry-run --listen :0 --tls-cert c --tls-key k", app.ExitUsage, "lets anyone"},
		{false, "--table t --dry-run --listen :0 --password-file password", app.ExitUsage, "passwords unencrypted"},
		{true, "--table t --dry-run --listen :0", app.ExitUsage, "passwords unencrypted"},
		{false, "--table t --dry-run --listen :0 --insecure", app.ExitOK, "at :0"},

		{true, "--table t --dry-run --password-file password", app.ExitUsage, "would bypass the roles"},
		{false, "--table t --dry-run --password-file blank", app.ExitPrecondition, "blank must contain a password"},
		{false, "--table t --dry-run --password-file absent", app.ExitPrecondition, "absent: no such file"},
		{false, "--table t --dry-run --tls-cert password", app.ExitUsage, "both --tls-cert and --tls-key"},
		{false, "--table t --dry-run --tls-cert password --tls-key password", app.ExitPrecondition, "--tls-cert: "},
	} {
		t.Setenv("PEGASUS_CLIENT_TLS", map[bool]string{true: "true", false: "false"}[c.secured])
		var out strings.Builder
		args := append([]string{"redis", "--meta", cluster.Metas()[0]}, strings.Fields(c.flags)...)
		code := cli.New(nil, &out, &out).Run(t.Context(), args)
		if code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: status %d, want %d with %q\n%s", c.flags, code, c.code, c.want, &out)
		}
	}
}
