package cli_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

const never = " --cron 0␣0␣29␣2␣* "

// awaitNewBase returns a table's base, once it is restorable from another than old. It accepts the gaps that the
// status asks about, and counts them.
func (a *archived) awaitNewBase(table, old string) (base string, accepted int) {
	a.t.Helper()
	testenv.Eventually(a.t, "a new base", func(ctx context.Context) error {
		p, err := a.look.Protection(ctx)
		r := p.RecoverableOf(a.tables()[table].ID, a.url)
		if r != nil && r.State == admin.RecoverableIncomplete && r.Base != old {
			a.ok(strings.TrimPrefix(r.Fix, "pegasus "), "")
			accepted++
		}
		if r == nil || r.State != admin.RecoverableOK || r.Base == old {
			return fmt.Errorf("%+v, %v", r, err)
		}
		base = r.Base
		return nil
	})
	return base, accepted
}

//suite:norace
func TestAScheduleEndsAGap(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a := newArchived(t)
	a.ok("backup schedule set s --cluster --keep-for 1h --to "+a.url+never, "")
	base, _ := a.awaitNewBase("t", "")
	a.write("k", "v")
	segments, _ := filepath.Glob(filepath.Join(a.dir, "archive/1/*/*.log"))
	for _, name := range segments {
		testenv.Must(t, os.Remove(name))
	}
	base, accepted := a.awaitNewBase("t", base)
	if accepted == 0 {
		t.Error("the lost log was accepted without a person")
	}
	a.ok("archive stop t", "")
	a.ok("archive start t --to "+a.url, "")
	a.awaitNewBase("t", base)
	if jobs, err := a.look.Jobs(t.Context()); len(jobs) != 3 {
		t.Errorf("want one backup for each gap: %+v, %v", jobs, err)
	}
}

//suite:norace
func TestTheChoicesAfterASlowDeathWork(t *testing.T) {
	t.Parallel()
	old := newCluster(t)
	old.ok("table create dead --partitions 2", "")
	old.ok("table create alive --partitions 2", "")
	old.protect()
	old.ok("kv set dead k s early", "")
	old.ok("kv set alive k s early", "")
	old.ok("table env set alive default_ttl=86400", "")
	awaitCut(t, old.dir)
	before, id := old.copyFolder(), string(manifest.NewID(time.Now().UnixMicro()))
	old.ok("kv set alive k s late", "")
	awaitCut(t, old.dir)

	old.ok("backup rm --dry-run "+old.url+" latest", "SHORTENS")
	hurt := old.copyFolder()
	testenv.Must(t, errors.Join(os.WriteFile(hurt+"/backups/"+id+".json", nil, 0o644), os.Remove(hurt+"/root.json")))

	// One table's log ends early. A table without a backup has log from long after the last cut.
	left, end := old.copyFolder(), time.Now().UTC().Add(10*time.Minute).Format("20060102T150405.000000Z")
	day := filepath.Join(left, "archive/9", end[:8])
	for _, dir := range []string{before, before, left, left} { // the second pass removes the shared files
		_, err := archive.Merge(t.Context(), backuptest.Open(t, dir), 1, time.Now().Add(2*time.Hour))
		testenv.Must(t, err)
	}
	testenv.Must(t, errors.Join(os.RemoveAll(left+"/archive/1"), os.Rename(before+"/archive/1", left+"/archive/1"),
		os.MkdirAll(day, 0o755), os.WriteFile(filepath.Join(day, end+"_"+end+"-n1-0123456789abcdef.log"), nil, 0o644)))

	for i, want := range []string{"early", "late"} {
		fresh := newCluster(t)
		said := fresh.ok("restore cluster --dry-run --at latest --from file://"+hurt, id+" is damaged, so grants")
		if strings.Count(said, "root.json is missing") != 1 {
			t.Error(said)
		}
		said = fresh.pegasus("restore cluster --wait --at latest --from file://"+left, app.ExitPrecondition, "left out: with id 9")
		offered := regexp.MustCompile(`(?m)^ +pegasus (restore cluster .*)`).FindAllStringSubmatch(said, -1)
		if len(offered) != 2 || strings.Count(said, "loses the writes of the last 10m") != 3 {
			t.Fatal(said)
		}
		fresh.ok(offered[i][1], "")
		fresh.ok("kv get dead k s", "early")
		fresh.ok("kv get alive k s", want)
		fresh.ok("table env get alive", "86400")
	}
}

//suite:norace
func TestSettingsAreCheckedAndMoved(t *testing.T) {
	t.Parallel()
	old, a := newCluster(t), newCluster(t)
	old.ok("table create t --partitions 2", "")
	old.ok("backup schedule set all --cluster --archive --keep 7 --wait --to "+old.url+never, "")
	old.ok("backup mirror start --keep 9 "+old.url+" "+old.url+"-mirror", "")
	old.ok("backup create --cluster --wait --to "+old.url, "")
	old.pegasus("backup schedule set all --cluster --keep 1 --to "+old.url+"-mirror/"+never, app.ExitFailed, "is a mirror")
	old.pegasus("archive start t --to "+old.url+"-mirror", app.ExitFailed, "is a mirror")

	// As release 0.3.0 restores a schedule.
	for name, want := range map[string]int{"all": http.StatusOK, "other": http.StatusConflict} {
		q, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+a.look.Members[0]+"/api/v1/schedules/"+name,
			strings.NewReader(`{"kind":"backup","cron":"0 0 29 2 *","spec":{"all":true,"to":"`+old.url+`"}}`))
		a.wantTables()
		answer, err := http.DefaultClient.Do(q)
		testenv.Must(t, err)
		if answer.Body.Close(); answer.StatusCode != want {
			t.Errorf("%s: %s", name, answer.Status)
		}
	}
	a.ok("backup schedule ls", "paused")
	a.ok("backup schedule rm all", "")

	restore := "restore cluster --missing --schedules --wait --from " + old.url
	a.ok(restore, "-mirror is not started")
	a.pegasus("archive status", app.ExitUnhealthy, "schedule all is paused")
	for _, line := range []string{
		"backup schedule resume all",
		"backup schedule set new --cluster --to " + old.url + never,
		"backup schedule set new --cluster --to " + a.url + " --to " + old.url + never,
		"archive start t --to " + old.url,
		"backup mirror start " + old.url + " " + a.url,
		restore + " --move " + old.url + "=" + old.url,
		restore + " --move " + old.url + "=" + a.url + " --move " + old.url + "-mirror=" + old.url,
	} {
		a.pegasus(line+" --dry-run", app.ExitFailed, "belongs to another cluster")
		a.pegasus(line, app.ExitFailed, "belongs to another cluster")
	}
	a.pegasus("backup schedule rm new", app.ExitPrecondition, "there is no schedule")
	a.pegasus(restore+" --move file:///typo="+a.url, app.ExitPrecondition, "they have: "+old.url)
	a.ok(restore+" --dry-run --move "+old.url+"-mirror="+a.url, "stays PAUSED")

	for range 2 {
		a.ok(restore+" --move file://"+filepath.Dir(old.dir)+"=file://"+filepath.Dir(a.dir), "schedule all then runs in "+a.url)
	}
	a.awaitNewBase("t", "")
	a.awaitMirror(a.url+"-mirror", "it is current", func(r *admin.Recoverable) bool { return r.Mirror.Problem == "" })
	a.ok("backup schedule ls -o json", `"keep_last": 7`)
	if said := a.ok("backup show -o json "+a.url+" latest", `"keep_last": 9`); strings.Contains(said, "paused") {
		t.Error(said)
	}
}
