package process

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

const wentToWest, mayLack = "cluster west may have been the writer", "may lack acknowledged writes"

// restoreWarns waits until a restore is possible, and checks whether its plan says that the folder may lack writes.
func (p *pair) restoreWarns(at, flags string, want bool) {
	p.t.Helper()
	line := "restore start --table back --source t0 --dry-run " + flags
	p.await(at, line, 0)
	if err := p.try(at, line, 0, mayLack); (err == nil) != want {
		p.t.Errorf("%s at %s: want a warning: %t; %v", line, at, want, err)
	}
}

func (p *pair) awaitNoWarning(at, line string) {
	p.t.Helper()
	testenv.Must(p.t, p.Await(p.t.Context(), func() error {
		if p.try(at, line, 0, mayLack) == nil {
			return errors.New("the restore still warns")
		}
		return p.try(at, line, 0)
	}))
}

func exactlyNow() string { return " --exact " + time.Now().UTC().Format(time.RFC3339Nano) }

func TestBackupsRememberAnotherWriterWithoutTheLink(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Manual: true})
	folder, copied, mirror := "file://"+t.TempDir(), "file://"+t.TempDir(), "file://"+t.TempDir()
	p.applyPair("")
	p.protects(east, "t0")
	p.want("east", "archive start t0 --to "+folder, 0)
	p.want("east", "backup create --tables t0 --wait --to "+folder, 0)
	p.restoreWarns("east", "--from "+folder+exactlyNow(), false)

	p.node(east).Kill()
	p.await("west", "site failover --yes", 0)
	p.await("west", "kv set t0 k s acknowledged", 0)
	outage := exactlyNow()
	testenv.Must(t, p.node(east).Start())
	p.await("west", "site failback --yes", 0)
	p.protects(west, "t0")
	p.want("west", "site switch --to east", 0)
	p.protects(east, "t0")
	p.want("east", "site unpair --yes", 0)

	p.await("east", "backup status", 0, wentToWest)
	p.restoreWarns("east", "--from "+folder+outage, true)
	p.want("east", "link unlink t0 --yes", 0)
	p.restoreWarns("east", "--from "+folder+outage, true)

	// Another cluster has only the folder, or a copy of it.
	p.want("west", "table drop t0 --yes", 0)
	p.restoreWarns("west", "--from "+folder+outage, true)
	p.want("west", "restore cluster --dry-run --from "+folder, 0, mayLack)
	p.want("east", "backup copy "+folder+" latest "+copied, 0)
	p.want("east", "backup copy --log "+folder+" latest "+copied, 0)
	p.restoreWarns("west", "--from "+copied+outage, true)
	p.want("east", "backup mirror start "+folder+" "+mirror, 0)
	p.restoreWarns("west", "--from "+mirror+outage, true)

	p.awaitNoWarning("west", "restore start --table back --source t0 --dry-run --at latest --from "+folder)
}

func TestBackupsOfAClusterThatHasNotHeardOfAFailoverSaySo(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Manual: true})
	folder := "file://" + t.TempDir()
	p.applyPair("")
	p.protects(east, "t0")
	p.want("east", "archive start t0 --to "+folder, 0)
	p.want("east", "backup create --tables t0 --wait --to "+folder, 0)
	plan := "restore start --table back --source t0 --dry-run --from " + folder

	// A silence without a failover leaves no doubt behind.
	p.node(west).Kill()
	p.await("east", plan, 0, "west did not confirm")
	testenv.Must(t, p.node(west).Start())
	p.awaitNoWarning("east", plan)

	// The table is dropped during the outage, so its link never tells of the failover.
	p.protects(east, "t0")
	p.node(east).Kill()
	p.await("west", "site failover --yes", 0)
	p.await("west", "kv set t0 k s acknowledged", 0)
	outage := exactlyNow()
	p.want("west", "table drop t0 --yes", 0)
	p.node(west).Kill()
	testenv.Must(t, p.node(east).Start())
	p.await("east", plan+outage, 0)
	p.want("east", plan+outage, 0, "west did not confirm")
	p.await("east", "backup status", 0, "west did not confirm")
	testenv.Must(t, p.node(west).Start())
	p.await("west", "site failback --yes", 0)
	p.await("east", "table recall t0 --dry-run", 0, "this copy may lack writes")
	p.await("west", plan+outage, 0, "may go to cluster west")
	p.want("west", plan+" --exact latest", 0, mayLack)
}

func TestArchiveCoversNoOutageBeforeItsNote(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Manual: true})
	dir := t.TempDir()
	p.applyPair("")
	p.protects(east, "t0")
	p.want("east", "archive start t0 --to file://"+dir, 0)
	p.want("east", "backup create --tables t0 --wait --to file://"+dir, 0)
	p.node(east).Kill()
	p.await("west", "site failover --yes", 0)
	p.await("west", "kv set t0 k s acknowledged", 0)
	plan := "restore start --table back --source t0 --dry-run --from file://" + dir + exactlyNow()
	p.node(west).Kill()

	obstacle := filepath.Join(dir, "writers", "1") // a file, where the notes need a folder
	testenv.Must(t, os.RemoveAll(obstacle))
	testenv.Must(t, os.MkdirAll(filepath.Dir(obstacle), 0o755))
	testenv.Must(t, os.WriteFile(obstacle, nil, 0o644))
	testenv.Must(t, p.node(east).Start())
	testenv.Must(t, p.Await(t.Context(), func() error {
		if p.try("east", plan, 0) == nil {
			t.Fatal("the archive covers the outage without a note")
		}
		return p.try("east", "archive status", 10, "writers/1")
	}))
	testenv.Must(t, os.Remove(obstacle))
	p.await("east", plan, 0)
	p.want("east", plan, 0, mayLack)
}

// The writer's last answer from its peer is only seconds old when its log reaches the time of the failover.
func TestArchiveCoversNoShortPauseBeforeItsNote(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Manual: true, Direction: "standby"})
	dir := t.TempDir()
	p.want("east", "archive start t0 --cut-every 200ms --to file://"+dir, 0)
	p.want("east", "backup create --tables t0 --wait --to file://"+dir, 0)
	plan := "restore start --table back --source t0 --dry-run --from file://" + dir
	p.awaitNoWarning("east", plan+exactlyNow())

	// East cannot tell this from a failover just before the end of west.
	p.node(west).Kill()
	plan += exactlyNow()
	p.await("east", plan, 0)
	p.want("east", plan, 0, mayLack)
}

func TestCleanUnpairLeavesNoDoubtAtTheWriter(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Paired: true})
	folder := "file://" + t.TempDir()
	p.protects(east, "t0")
	p.want("east", "backup create --tables t0 --wait --to "+folder, 0)
	p.want("east", "site unpair --yes", 0)
	p.restoreWarns("east", "--from "+folder, false)
}

func TestRemovalAtTheWriterLeavesNoDoubt(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Manual: true})
	folder := "file://" + t.TempDir()
	p.await("east", "link status", 0)
	p.await("east", "backup create --tables t0 --wait --to "+folder, 0)
	p.want("east", "link rm t0 --yes", 0)
	p.want("west", "link rm t0 --yes", 0)

	// This link never gets its other end.
	testenv.Must(t, p.ApplyAt(t.Context(), east, "--yes"))
	p.want("east", "link rm t0 --yes", 0)
	p.restoreWarns("east", "--from "+folder, false)
}

func TestBackupOfAClusterThatIsNotTheOnlyWriterSaysSo(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for direction, eastWarns := range map[string]bool{"standby": false, "both": true} {
		t.Run(direction, func(t *testing.T) {
			p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Manual: true, Direction: direction})
			for site, warns := range map[string]bool{"east": eastWarns, "west": true} {
				folder := "file://" + t.TempDir()
				p.await(site, "backup create --tables t0 --wait --to "+folder, 0)
				p.restoreWarns("east", "--from "+folder, warns)
				p.restoreWarns("west", "--from "+folder, warns)
			}
		})
	}
}
