package services

import (
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

//go:embed jars
var pinned embed.FS

// mavenPlugin copies the jars that a pom names, with all that they depend on.
const mavenPlugin = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"

// CacheVariable overrides the folder of CacheDir.
const CacheVariable = "PEGASUS_SERVICES_CACHE"

// CacheDir is where jars are kept between runs: $PEGASUS_SERVICES_CACHE, else pegasus-services in the user's cache folder. It can be
// deleted whenever no service runs.
func CacheDir() (string, error) {
	if dir := os.Getenv(CacheVariable); dir != "" {
		return filepath.Abs(dir)
	}
	dir, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("no cache folder: %w; set %s", err, CacheVariable)
	}
	return filepath.Join(dir, "pegasus-services"), nil
}

// A jarSet is a group of jars that is fetched together: jars/NAME.pom.xml names what is wanted, jars/NAME.sha256 every jar that comes.
type jarSet string

const (
	kafkaJars   jarSet = "kafka"
	hadoopJars  jarSet = "hadoop"
	minikdcJars jarSet = "minikdc"
	rocksdbJars jarSet = "rocksdb"
	apacheJars  jarSet = "rocksdb6"
)

// Fetch brings all jars into the cache, so that later starts need no network.
func Fetch(ctx context.Context) error {
	for _, set := range []jarSet{kafkaJars, hadoopJars, minikdcJars, rocksdbJars, apacheJars} {
		if _, err := set.fetch(ctx); err != nil {
			return err
		}
	}
	return nil
}

// jar is one line of a list of checksums, in the format of sha256sum.
type jar struct{ name, sum string }

func (s jarSet) list() ([]jar, error) {
	data, err := pinned.ReadFile("jars/" + string(s) + ".sha256")
	if err != nil {
		return nil, err
	}
	var jars []jar
	for line := range strings.Lines(string(data)) {
		sum, name, ok := strings.Cut(strings.TrimSpace(line), "  ")
		if !ok || len(sum) != 2*sha256.Size {
			return nil, fmt.Errorf("jars/%s.sha256: unreadable line %q", s, line)
		}
		jars = append(jars, jar{name, sum})
	}
	return jars, nil
}

// fetched is a set that lies in the cache.
type fetched struct {
	dir string // the set's own folder; what is derived from the jars is kept there too
	lib string // the jars
	// names in the order of the list: a class path of a fixed order, which a class data archive needs.
	names []string
}

func (f fetched) classPath(before ...string) string {
	parts := slices.Clone(before)
	for _, name := range f.names {
		parts = append(parts, filepath.Join(f.lib, name))
	}
	return strings.Join(parts, ":")
}

// fetch returns the set in the cache, and brings it there first if need be. Several processes may call it at once. The folder is
// named after the list, so a changed list is fetched anew; a jar that is not what the list says never enters the cache.
func (s jarSet) fetch(ctx context.Context) (fetched, error) {
	jars, err := s.list()
	if err != nil {
		return fetched{}, err
	}
	cache, err := CacheDir()
	if err != nil {
		return fetched{}, err
	}
	digest := sha256.New()
	var names []string
	for _, j := range jars {
		fmt.Fprintln(digest, j.sum, j.name)
		names = append(names, j.name)
	}
	dir := filepath.Join(cache, string(s)+"-"+hex.EncodeToString(digest.Sum(nil))[:12])
	set := fetched{dir: dir, lib: filepath.Join(dir, "lib"), names: names}
	err = once(ctx, set.lib, func(lib string) error { return s.download(ctx, lib, jars) })
	if err != nil {
		return fetched{}, fmt.Errorf("fetch the jars of %s into %s: %w", s, dir, err)
	}
	return set, nil
}

// withJava is fetch, and also returns the path of a JVM for the jars.
func (s jarSet) withJava(ctx context.Context) (java string, jars fetched, err error) {
	if java, err = findJava(ctx); err == nil {
		jars, err = s.fetch(ctx)
	}
	return java, jars, err
}

func (s jarSet) download(ctx context.Context, lib string, jars []jar) error {
	maven, err := findMaven()
	if err != nil {
		return err
	}
	pom, err := pinned.ReadFile("jars/" + string(s) + ".pom.xml")
	if err != nil {
		return err
	}
	work, err := os.MkdirTemp(filepath.Dir(lib), "pom-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	if err := os.WriteFile(filepath.Join(work, "pom.xml"), pom, 0o644); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, maven, "-q", "-B", "-ntp", "-f", filepath.Join(work, "pom.xml"), mavenPlugin, "-DincludeScope=runtime", "-DoutputDirectory="+lib)
	if _, err := harness.Output(cmd); err != nil {
		return err
	}
	return verify(lib, jars)
}

// verify holds a folder to a list: every jar of it with its checksum, and no other file.
func verify(lib string, jars []jar) error {
	entries, err := os.ReadDir(lib)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if !slices.ContainsFunc(jars, func(j jar) bool { return j.name == entry.Name() }) {
			return fmt.Errorf("%s is not in the list of jars", entry.Name())
		}
	}
	for _, j := range jars {
		sum, err := sumOf(filepath.Join(lib, j.name))
		if err != nil {
			return err
		}
		if sum != j.sum {
			return fmt.Errorf("%s has SHA-256 %s, the list says %s", j.name, sum, j.sum)
		}
	}
	return nil
}

func sumOf(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	digest := sha256.New()
	if _, err := io.Copy(digest, f); err != nil {
		return "", err
	}
	return hex.EncodeToString(digest.Sum(nil)), nil
}

// once makes the file or folder path by calling build with a temporary name, which it renames when build returned no error. When
// path exists already, nothing is done. Processes that want the same path wait for one another.
func once(ctx context.Context, path string, build func(temporary string) error) error {
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	lock, err := os.OpenFile(path+".lock", os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := poll(ctx, func() error { return unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) }); err != nil {
		return fmt.Errorf("wait for the lock %s: %w", lock.Name(), err)
	}
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	temporary := path + ".partial"
	if err := os.RemoveAll(temporary); err != nil {
		return err
	}
	if err := build(temporary); err != nil {
		return err
	}
	return os.Rename(temporary, path)
}
