//go:build release

package install

import (
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/test/internal/script"
)

func TestFirstStepsOfTheReadme(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	archive := dist(t, "*-linux-"+runtime.GOARCH+".tar.gz")
	if !isolate(t) {
		return
	}
	shell := script.NewShell(t, t.TempDir())
	sh(t, shell, "tar -xzf "+archive, "export PATH=$(echo $PWD/pegasus-*/):$PATH")
	follow(t, shell, section(t, "README.md", "Try it"))
}

// From the archive alone: a node runs, redis-cli writes a row, and the console shows its backup.
func TestFirstStepsFromTheArchive(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	need(t, "redis-cli", "chromium")
	archive := dist(t, "*-linux-"+runtime.GOARCH+".tar.gz")
	if !isolate(t) {
		return
	}
	dir := t.TempDir()
	must(t, os.Symlink(archive, dir+"/pegasus-"+version+"-linux-"+runtime.GOARCH+".tar.gz"))
	// Chromium's socket needs a short path.
	shell, short := script.NewShell(t, dir), *built+"/browser"
	must(t, os.MkdirAll(short, 0o700))
	steps := section(t, "docs/install.md", "Try it from the archive")
	steps[0].Command = strings.Replace(steps[0].Command, "amd64", runtime.GOARCH, 1)
	follow(t, shell, steps)

	// In its namespaces this process is root, and has no network but loopback.
	page := "TMPDIR=" + short + " chromium 2>/dev/null --headless --no-sandbox --disable-gpu --no-first-run --disable-background-networking" +
		" --disable-component-update --user-data-dir=profile --virtual-time-budget=2000 --dump-dom http://127.0.0.1:34601/ui/"
	sh(t, shell, "grep console server.log # prints 127.0.0.1:34601/ui",
		page+` | grep -o 'data-table="users".*Local only.*local backup' # repeat until it succeeds`,
		"id=$(pegasus backup ls file://$PWD/backups | grep -Eo '[0-9T.]+Z-[0-9a-f]+')",
		page+`#/backups | grep -oF "$id" # repeat until it succeeds`)
}
