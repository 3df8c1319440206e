//go:build release && soak

package feeds

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// startConnect runs the guide's connector in a standalone worker, and a copy of it for a feed with
// encoding: base64. Their results are tables in PostgreSQL.
func startConnect(t *testing.T, broker string) []consumer {
	jvm, plugins, err := services.ConnectJVM(t.Context())
	testenv.Must(t, err)
	db := startPostgres(t)
	worker := writeFile(t, "worker.properties", fmt.Sprintf(`bootstrap.servers=%s
listeners=http://%s
plugin.path=%s
plugin.discovery=service_load
offset.storage.file.filename=%s/offsets
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
`, broker, testenv.FreeAddr(t), plugins, t.TempDir()))
	text := writeFile(t, "text.properties", recipe(t, "properties", "db1.rome:5432", db.addr))
	binary := writeFile(t, "binary.properties", recipe(t, "properties", "db1.rome:5432", db.addr, "user-schema", "user-bytes", "users", "bytes"))
	args := slices.Concat(jvm[1:], []string{"org.apache.kafka.connect.cli.ConnectStandalone", worker, text, binary})
	process := startProcess(t, "Kafka Connect", exec.Command(jvm[0], args...))
	return []consumer{
		{"the JDBC sink", process, func(ctx context.Context) (map[string]string, error) {
			return selectRows(ctx, db, "SELECT * FROM users", flatRow.decoded)
		}},
		{"the JDBC sink of bytes", process, func(ctx context.Context) (map[string]string, error) {
			const query = `SELECT encode(hash_key || '/' || sort_key, 'base64') AS key, encode(value, 'base64') AS value FROM bytes`
			return selectRows(ctx, db, query, func(r struct{ Key, Value []byte }) (string, string) { return string(r.Key), string(r.Value) })
		}},
	}
}

// postgres is a server that trusts the user pegasus.
type postgres struct{ bin, addr string }

func startPostgres(t *testing.T) postgres {
	db := postgres{bin: postgresBin(t), addr: testenv.FreeAddr(t)}
	dir, err := os.MkdirTemp("", "postgres-") // another user cannot enter t.TempDir
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, os.RemoveAll(dir)) })
	var user *syscall.Credential
	if os.Geteuid() == 0 { // PostgreSQL does not run as root
		const nobody = 65534
		user = &syscall.Credential{Uid: nobody, Gid: nobody}
		testenv.Must(t, os.Chown(dir, nobody, nobody))
	}
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(db.bin, name), append(args, "-D", dir)...)
		cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Credential: user}
		return cmd
	}
	_, err = harness.Output(command("initdb", "--username=pegasus", "--auth=trust", "--encoding=UTF8", "--no-locale", "--no-sync"))
	testenv.Must(t, err)
	host, port, _ := net.SplitHostPort(db.addr)
	startProcess(t, "PostgreSQL", command("postgres", "-h", host, "-p", port, "-k", "", "-F"))
	testenv.Eventually(t, "PostgreSQL answers", func(ctx context.Context) error { _, err := db.query(ctx, "SELECT 1"); return err })
	return db
}

// postgresBin returns the folder of PostgreSQL's programs, which Debian keeps out of PATH.
func postgresBin(t *testing.T) string {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is valid
	if path, err := exec.LookPath("initdb"); err == nil {
		found = append(found, path)
	}
	if len(found) == 0 {
		t.Fatal("PostgreSQL is missing: sudo apt-get install postgresql")
	}
	initdb, err := filepath.EvalSymlinks(found[len(found)-1])
	testenv.Must(t, err)
	return filepath.Dir(initdb)
}

// query returns a line of JSON for each row.
func (db postgres) query(ctx context.Context, query string) ([]byte, error) {
	return harness.Output(exec.CommandContext(ctx, filepath.Join(db.bin, "psql"), "--no-psqlrc", "--no-align", "--tuples-only",
		"--command", "SELECT row_to_json(r) FROM ("+query+") r", "postgresql://pegasus@"+db.addr+"/postgres?client_encoding=UTF8"))
}

func selectRows[R any](ctx context.Context, db postgres, query string, decode func(R) (key, value string)) (map[string]string, error) {
	out, err := db.query(ctx, query)
	if err != nil {
		return nil, err
	}
	rows := map[string]string{}
	for line := range bytes.Lines(out) {
		var r R
		if err := json.Unmarshal(line, &r); err != nil {
			return nil, err
		}
		key, value := decode(r)
		rows[key] = value
	}
	return rows, nil
}
