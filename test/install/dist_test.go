//go:build release

package install

import (
	"archive/zip"
	"debug/elf"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/test/internal/script"
)

const version = "v1.2.3-4-gabcdef0"

// dist returns the one file of `make dist` that matches a pattern.
func dist(t *testing.T, pattern string) string {
	t.Helper()
	dir := artifact(t, "dist", func(dir string) {
		for _, older := range []string{"pegasus-v1.0.0-linux-amd64.tar.gz", "pegasus_1.0.0_arm64.deb", "pegasus-spark-v1.0.0.jar"} {
			must(t, write(filepath.Join(dir, older), "", 0o644))
		}
		run(t, "make", "dist", "DIST="+dir, "VERSION="+version, "PGO=off") // which saves minutes for each architecture
	})
	files, _ := filepath.Glob(filepath.Join(dir, pattern))
	if len(files) != 1 {
		t.Fatalf("make dist wrote %q, want one %s", files, pattern)
	}
	return files[0]
}

// unpack returns the directory of an unpacked archive.
func unpack(t *testing.T, arch string) string {
	t.Helper()
	dir := t.TempDir()
	run(t, "tar", "-C", dir, "-xzf", dist(t, "*-linux-"+arch+".tar.gz"))
	return filepath.Join(dir, "pegasus-"+version+"-linux-"+arch)
}

// runDemo runs the demo outside the checkout, without any tool on the PATH.
func runDemo(t *testing.T, binary string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), binary, "demo", "--rows", "200")
	cmd.Dir = t.TempDir()
	cmd.Env = []string{"HOME=" + cmd.Dir, "TMPDIR=" + cmd.Dir}
	out, err := harness.Output(cmd)
	must(t, err)
	wantIn(t, string(out), "Summary:")
}

func TestChecksumsCoverEveryFile(t *testing.T) {
	testenv.Slow(t)
	sums := dist(t, "SHA256SUMS")
	files, err := os.ReadDir(filepath.Dir(sums))
	must(t, err)
	checked := run(t, "env", "-C", filepath.Dir(sums), "sha256sum", "--check", "--strict", sums)
	if n := strings.Count(checked, ": OK"); n != 5 || len(files) != 6 {
		t.Errorf("%d files, want two archives, two packages, a jar and their checksums:\n%s", len(files), checked)
	}
	jar, err := zip.OpenReader(dist(t, "*.jar"))
	must(t, err)
	defer jar.Close()
	_, err = fs.Stat(jar, "META-INF/services/org.apache.spark.sql.sources.DataSourceRegister")
	must(t, err)
}

// isStatic reports whether a program needs no dynamic loader.
func isStatic(t *testing.T, path string) bool {
	f, err := elf.Open(path)
	must(t, err)
	defer f.Close()
	return !slices.ContainsFunc(f.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP })
}

// The binary of the other architecture runs under emulation.
func TestArchivesRunANode(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	if dist(t, "SHA256SUMS"); !isolate(t) {
		return
	}
	if isStatic(t, "/bin/bash") {
		t.Error("the check passes a dynamically linked program")
	}
	for arch, emulator := range map[string]string{"amd64": "qemu-x86_64", "arm64": "qemu-aarch64"} {
		t.Run(arch, func(t *testing.T) {
			dir := unpack(t, arch)
			if !isStatic(t, dir+"/pegasus") {
				t.Error("the binary is not static")
			}
			wantIn(t, testenv.ReadFile(t, dir+"/NOTICES"), "github.com/cockroachdb/pebble v1.1.5", "Redistribution and use")
			wantIn(t, run(t, "go", "version", "-m", dir+"/pegasus"), "CGO_ENABLED=1")
			pegasus := "./pegasus"
			if arch != runtime.GOARCH {
				need(t, emulator)
				pegasus = emulator + " " + pegasus
			}
			sh(t, script.NewShell(t, dir, "P="+pegasus),
				"$P version # prints linux/"+arch,
				"$P version # prints "+version,
				"$P server --dev >server.log 2>&1 & echo $! >pid",
				"$P cluster health --wait 1m",
				"$P table create users --partitions 2 && $P kv set users alice name Alice",
				"$P backup create --tables users --to file://$PWD/backups --wait",
				"$P restore start --table copy --source users --from file://$PWD/backups --wait",
				"$P kv get copy alice name # prints Alice",
				"kill $(<pid)",
				"$P cluster info --timeout 1s # repeat until it exits with 1")
		})
	}
}

//suite:soak
func TestArchiveRunsTheDemo(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	runDemo(t, unpack(t, runtime.GOARCH)+"/pegasus")
}

// It installs the last commit. The module cache is a new one, filled from the files of the usual one.
//
//suite:soak
func TestGoInstallFromGit(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dist(t, "SHA256SUMS") // with the same flags, the dependencies are compiled only once
	const module = "github.com/pegasuskv/pegasus"
	dir := t.TempDir()
	repository := strings.TrimSpace(run(t, "git", "rev-parse", "--path-format=absolute", "--git-common-dir"))
	commit := strings.TrimSpace(run(t, "git", "rev-parse", "HEAD"))
	run(t, "git", "clone", "--quiet", "--bare", "--shared", repository, dir+"/origin")
	run(t, "git", "-C", dir+"/origin", "branch", "--force", "tested", commit)
	goEnv := func(name string) string { return strings.TrimSpace(run(t, "go", "env", name)) }
	run(t, "env", "-C", dir, "GOBIN="+dir, "GOMODCACHE="+dir+"/modules", "GOPRIVATE="+module, "GOSUMDB=off",
		"GOPROXY=file://"+goEnv("GOMODCACHE")+"/cache/download,"+goEnv("GOPROXY"),
		"GOFLAGS="+os.Getenv("GOFLAGS")+" -modcacherw -trimpath -tags=netgo,osusergo", "CC=gcc",
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+dir+"/origin.insteadOf", "GIT_CONFIG_VALUE_0=https://"+module,
		"go", "install", module+"/cmd/pegasus@tested")
	wantIn(t, run(t, dir+"/pegasus", "version"), commit[:12])
	runDemo(t, dir+"/pegasus")
}

func TestDebianPackage(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	need(t, "dpkg", "useradd", "systemd-analyze")
	deb := dist(t, "*_"+runtime.GOARCH+".deb")
	if !isolate(t) { // for the rights of root
		return
	}
	wantIn(t, run(t, "dpkg-deb", "--field", deb, "Version"), "1.2.3+4.gabcdef0")
	system := t.TempDir()
	for _, file := range []string{"etc/passwd", "etc/group", "var/lib/dpkg/status", "var/lib/dpkg/updates/.keep"} {
		must(t, write(filepath.Join(system, file), "", 0o644))
	}
	dpkg := func(args ...string) string {
		return run(t, append([]string{"dpkg", "--root", system, "--log", system + "/log", "--force-script-chrootless",
			"--force-depends"}, args...)...)
	}
	wantIn(t, dpkg("--install", deb), "write /etc/pegasus/node.yaml")
	wantIn(t, testenv.ReadFile(t, system+"/etc/passwd"), "pegasus:", ":/var/lib/pegasus:/usr/sbin/nologin")
	wantIn(t, run(t, system+"/usr/bin/pegasus", "version"), version)
	account := strings.Split(testenv.ReadFile(t, system+"/etc/passwd"), ":")
	wantIn(t, run(t, "stat", "-c", "%a %u:%g", system+"/var/lib/pegasus"), "700 "+account[2]+":"+account[3]) // for pegasus doctor

	// systemd looks for the programs of a unit on this machine, so the installed one is mounted there.
	unit := system + "/lib/systemd/system/pegasus.service"
	verify := func() (string, error) {
		return try("unshare", "--mount", "sh", "-ec", `cp "$(command -v systemd-analyze)" /bin/kill /bin/sh "$0/usr/bin"
			mount --bind "$0/usr/bin" /usr/bin; exec /usr/bin/systemd-analyze verify --man=no "$@" 2>&1`,
			system, unit, system+"/lib/systemd/system/pegasus-witness.service")
	}
	if out, err := verify(); err != nil || strings.Contains(out, "pegasus") {
		t.Errorf("systemd-analyze: %v: %s", err, out)
	}
	must(t, write(unit, strings.ReplaceAll(testenv.ReadFile(t, unit), "/usr/bin/", "/usr/bin/absent/"), 0o644))
	if _, err := verify(); err == nil {
		t.Error("systemd-analyze passes a unit whose program is missing")
	}

	kept := []string{system + "/etc/pegasus/node.yaml", system + "/var/lib/pegasus/node1/LOCK"}
	for _, file := range kept {
		must(t, write(file, "kept", 0o600))
	}
	wantIn(t, dpkg("--install", deb), "no node was started or restarted")
	dpkg("--purge", "pegasus")
	for _, file := range kept {
		wantIn(t, testenv.ReadFile(t, file), "kept")
	}
	if _, err := os.Stat(system + "/usr/bin/pegasus"); err == nil {
		t.Error("the purge left the binary")
	}
}
