package cli_test

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestAKeyIsUnusedOnlyIfNothingCanNeedIt(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	newKey := func() (string, *store.Key) {
		file := filepath.Join(t.TempDir(), "key")
		check(os.WriteFile(file, []byte(store.NewKeyText()), 0o600))
		key, err := store.ReadKey(file)
		check(err)
		return file, key
	}
	oldFile, old := newKey()
	_, next := newKey()
	dir := t.TempDir()
	files, err := local.Open(dir)
	check(err)
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	check(err)
	table := backuptest.Table{Name: "users", Partitions: 1, Rows: backuptest.Rows(1, 3, 10)}
	first := backuptest.Make(t, s.WithKey(old), table)
	backuptest.Make(t, s.WithKey(next), table)

	f := clitest.NewFake()
	f.Protections = []admin.Protection{{Folders: []admin.BackupFolder{{URL: "file://" + dir}}}}
	holds := func(node int, encrypts string, more ...string) {
		f.Probes[f.NodeList[node-1].Addr] = admin.NodeStatus{BackupKeys: &metaapi.BackupKeys{Encrypts: encrypts, Decrypts: append(more, encrypts)}}
	}
	want := func(flags string, code int, pattern string) {
		t.Helper()
		got := clitest.Run(t, f, "", "backup keys "+flags)
		if got.Code != code || !regexp.MustCompile(pattern).MatchString(got.Stdout+got.Stderr) {
			t.Errorf("%s: want %d with %q: %+v", flags, code, pattern, got)
		}
	}
	unused := "--unused " + oldFile
	holds(1, next.ID(), old.ID())
	holds(2, next.ID())
	holds(3, old.ID(), next.ID())
	want("", 10, old.ID()+`: add its file to backup.decryption_key_files on nodes 2,`)
	holds(2, next.ID(), old.ID())
	holds(3, next.ID(), old.ID())
	want("", 0, old.ID()+` +needed`)
	want(unused, 10, old.ID()+` is needed until`)

	// From here on, only a restore names the folder.
	f.Protections = []admin.Protection{{}}
	f.JobList = []admin.Job{{Kind: "restore", Phase: "done", Spec: []byte(`{"from":"file://` + dir + `"}`)}}
	want(unused, 10, old.ID()+` is needed until`)

	check(os.Remove(filepath.Join(dir, "backups", string(first.ID)+".json")))
	want(unused, 10, old.ID()+` is needed until`)
	check(s.Remove(t.Context(), first.ID))
	want(unused, 0, old.ID()+` may be destroyed`)
	holds(3, old.ID(), next.ID())
	want(unused, 10, old.ID()+` +encrypting`)
	delete(f.Probes, f.NodeList[2].Addr)
	want(unused, 10, `(?s)unknown.*node 3 does not report`)
	holds(3, next.ID())

	check(s.Pin(t.Context(), "job", "a backup"))
	want(unused, 10, `(?s)unknown.*a job is using`)
	check(s.Unpin(t.Context(), "job"))
	check(os.RemoveAll(dir))
	check(os.Mkdir(dir, 0o755)) // an empty mount point
	want(unused, 10, `(?s)unknown.*add --gone`)
	want(unused+" --gone file://"+dir, 0, `may be destroyed`)
	want("--unused "+old.ID(), 2, `not its id`)
}
