package cli_test

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

func newKeyFile(t *testing.T) string {
	return testenv.TempFile(t, "key", store.NewKeyText())
}

// newEncrypted is newCluster with backup keys.
func newEncrypted(t *testing.T, key string, earlier ...string) *archived {
	testenv.Slow(t)
	cfg := inprocess.Configure(t, "single", "127.0.0.1")[0]
	cfg.Backup.KeyFile, cfg.Backup.DecryptionKeyFiles = key, earlier
	inprocess.Start(t, cfg)
	a := &archived{t: t, dir: filepath.Join(t.TempDir(), "backups")}
	a.url = "file://" + a.dir
	a.pegasus, a.look = clitest.On(t, cfg.Listen.Meta)
	return a
}

func TestRevokedGrantsDoNotReturn(t *testing.T) {
	t.Parallel()
	a := newCluster(t)
	a.ok("table create t --partitions 2", "")
	a.ok("security grant bob --role monitor", "")
	a.ok("backup create --cluster --wait --to "+a.url, "")
	a.ok("security revoke bob --all", "")
	a.backUp() // as release 0.3.0 stores a cluster without settings
	line := "restore cluster --at latest --per-table --missing --grants --dry-run --from " + a.url
	if said := a.ok(line, "bob"); !strings.Contains(said, "access that was revoked since returns") {
		t.Error(said)
	}
	a.ok("backup create --cluster --wait --to "+a.url, "")
	a.ok(line, "it has no grants")
	manifests, _ := filepath.Glob(a.dir + "/backups/*.json")
	testenv.Must(t, os.Remove(manifests[len(manifests)-1]))
	a.ok(line, "OLDER backup")
	a.ok("restore start --table u --source t --dry-run --from "+a.url, "lacks the manifests")
}

//suite:norace
func TestPerTableExplainsItsLoss(t *testing.T) {
	t.Parallel()
	key, other := newKeyFile(t), newKeyFile(t)
	old, fresh := newEncrypted(t, key), newEncrypted(t, key)
	old.ok("table create t --partitions 2", "")
	old.protect()
	after := func(value string) (segments []string) {
		old.ok("kv set t k s "+value, "")
		awaitCut(t, old.dir)
		segments, _ = filepath.Glob(old.dir + "/archive/1/*/*.log")
		return segments
	}
	intact := len(after("early"))
	began := time.Now()
	hit := after("lost")[intact:]
	least := time.Since(began)
	after("late")

	const line = "restore cluster --at latest --per-table --wait --from file://"
	for cause, harm := range map[string]func(string) error{
		"lacks the writes":   os.Remove,
		"cannot be replayed": func(name string) error { return os.Truncate(name, 9) },
	} {
		dir := old.copyFolder()
		for _, name := range hit {
			testenv.Must(t, harm(dir+strings.TrimPrefix(name, old.dir)))
		}
		said := fresh.ok(line+dir, "loses the writes")
		loss, _ := time.ParseDuration(regexp.MustCompile(`writes of the last (\w+)`).FindStringSubmatch(said)[1])
		if loss < least || !strings.Contains(said, cause) {
			t.Errorf("want %q and at least %s: %s", cause, least, said)
		}
		fresh.ok("kv get t k s", "early")
		fresh.ok("table drop t --yes", "")
	}

	dir := old.copyFolder()
	newEncrypted(t, other).pegasus(line+dir, app.ExitPrecondition, "backup.decryption_key_files")
	files, err := local.Open(dir)
	testenv.Must(t, err)
	defer files.Close()
	s, err := store.Open(t.Context(), files)
	testenv.Must(t, err)
	wrong, err := store.ReadKey(other)
	testenv.Must(t, err)
	strict, _ := wrong.RequiringAuthentication() // it sees no cuts
	if plan, err := new(restore.ClusterSpec).PlanEach(t.Context(), s.WithKey(strict)); err == nil {
		t.Errorf("a plan without the key: %+v", plan)
	}
	if _, _, err := archive.ClusterCuts(t.Context(), s.WithKey(strict), archive.Newest); !errors.Is(err, store.ErrNoKey) {
		t.Errorf("cuts without the key: %v", err)
	}

	damaged := manifest.NewID(time.Now().Add(time.Hour).UnixMicro())
	testenv.Must(t, os.WriteFile(filepath.Join(dir, store.ManifestFile(damaged)), nil, 0o644))
	fresh.ok(line+dir+" --dry-run", "loses the writes of the last 1h")
}

//suite:norace
func TestALostClustersFoldersKeepItsKey(t *testing.T) {
	t.Parallel()
	key := newKeyFile(t)
	old, fresh := newEncrypted(t, key), newEncrypted(t, newKeyFile(t), key)
	old.ok("table create t --partitions 2", "")
	old.pegasus("backup schedule set test --rehearse --tables typo --to "+old.url+never, app.ExitPrecondition, "typo")
	old.protect()
	mirror := old.url + "-mirror"
	old.ok("backup mirror start "+old.url+" "+mirror, "")
	old.awaitMirror(mirror, "it is current", func(r *admin.Recoverable) bool { return r.Mirror.Problem == "" })
	old.ok("backup mirror stop "+mirror, "")

	dir := old.copyFolder()
	fresh.pegasus("backup keys --unused "+key, app.ExitUnhealthy, "knows no backup folder")
	if said := fresh.ok("restore cluster --wait --from file://"+dir, ""); !strings.Contains(said, "mirrored to "+mirror) {
		t.Error(said)
	}
	fresh.ok("backup keys --gone "+mirror, old.url)
	unused := "backup keys --unused " + key + " --gone file://" + dir + " --gone " + old.url
	fresh.pegasus(unused, app.ExitUnhealthy, mirror)
	testenv.Must(t, os.RemoveAll(old.dir+"-mirror"))
	fresh.pegasus(unused, app.ExitUnhealthy, "add --gone")
	fresh.ok("backup keys", "Not checked")
	fresh.ok(unused+" --gone "+mirror, "may be destroyed")
}
