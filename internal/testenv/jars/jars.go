// Package jars fetches the pinned jars that tests need into a cache, and runs Java programs with them.
package jars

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
	"time"

	"golang.org/x/sys/unix"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

//go:embed pinned
var pinned embed.FS

// mavenPlugin copies the jars that a pom names, with all that they depend on.
const mavenPlugin = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"

// CacheVariable overrides the folder of CacheDir.
const CacheVariable = "PEGASUS_SERVICES_CACHE"

// CacheDir is where jars are kept between runs: that of CacheVariable, or else pegasus-services in the user's cache
// folder.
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

// A Set is a group of jars that is fetched together: pinned/NAME.pom.xml names what is wanted, and pinned/NAME.sha256 every jar that comes.
type Set string

// The sets.
const (
	Kafka         Set = "kafka"
	Hadoop        Set = "hadoop"
	MiniKDC       Set = "minikdc"
	RocksDB       Set = "rocksdb"
	ApacheRocksDB Set = "rocksdb6" // release 6.6.4, which Apache Pegasus 2.5.0 uses
	HBase         Set = "hbase"
	Flink         Set = "flink"
	Connect       Set = "connect"
	JDBCSink      Set = "jdbcsink"
	Redisson      Set = "redisson"
	Spring        Set = "spring" // Spring Boot with Spring MVC, Spring Security and Spring Session Data Redis
)

// jar is one line of a list of checksums, in the format of sha256sum.
type jar struct{ name, sum string }

func (s Set) list() ([]jar, error) {
	data, err := pinned.ReadFile("pinned/" + string(s) + ".sha256")
	if err != nil {
		return nil, err
	}
	var jars []jar
	for line := range strings.Lines(string(data)) {
		sum, name, ok := strings.Cut(strings.TrimSpace(line), "  ")
		if !ok || len(sum) != 2*sha256.Size {
			return nil, fmt.Errorf("pinned/%s.sha256: unreadable line %q", s, line)
		}
		jars = append(jars, jar{name, sum})
	}
	return jars, nil
}

// Fetched is a set that lies in the cache.
type Fetched struct {
	Dir string // the set's own folder; what is derived from the jars is kept there too
	Lib string // the jars
	// names in the order of the list: a class path of a fixed order, which a class data archive needs.
	names []string
}

// ClassPath returns the set's jars as a class path, after some other entries.
func (f Fetched) ClassPath(before ...string) string {
	parts := slices.Clone(before)
	for _, name := range f.names {
		parts = append(parts, filepath.Join(f.Lib, name))
	}
	return strings.Join(parts, ":")
}

// Fetch returns the set in the cache, and brings it there first if need be. Several processes may call it at once. The folder is
// named after the list, so a changed list is fetched anew; a jar that is not what the list says never enters the cache.
func (s Set) Fetch(ctx context.Context) (Fetched, error) {
	jars, err := s.list()
	if err != nil {
		return Fetched{}, err
	}
	cache, err := CacheDir()
	if err != nil {
		return Fetched{}, err
	}
	digest := sha256.New()
	var names []string
	for _, j := range jars {
		fmt.Fprintln(digest, j.sum, j.name)
		names = append(names, j.name)
	}
	dir := filepath.Join(cache, string(s)+"-"+hex.EncodeToString(digest.Sum(nil))[:12])
	set := Fetched{Dir: dir, Lib: filepath.Join(dir, "lib"), names: names}
	err = Once(ctx, set.Lib, func(lib string) error { return s.download(ctx, lib, jars) })
	if err != nil {
		return Fetched{}, fmt.Errorf("fetch the jars of %s into %s: %w", s, dir, err)
	}
	return set, nil
}

// WithJava is Fetch, and also returns the path of a JVM for the jars.
func (s Set) WithJava(ctx context.Context) (java string, jars Fetched, err error) {
	if java, err = FindJava(ctx); err == nil {
		jars, err = s.Fetch(ctx)
	}
	return java, jars, err
}

func (s Set) download(ctx context.Context, lib string, jars []jar) error {
	maven, err := findMaven()
	if err != nil {
		return err
	}
	pom, err := pinned.ReadFile("pinned/" + string(s) + ".pom.xml")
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

// Once makes the file or folder path by calling build with a temporary name, which it renames when build returned no error. When
// path exists already, nothing is done. Processes that want the same path wait for one another.
func Once(ctx context.Context, path string, build func(temporary string) error) error {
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
	for {
		busy := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if busy == nil {
			break
		}
		if err := retry.Sleep(ctx, 100*time.Millisecond); err != nil {
			return fmt.Errorf("wait for the lock %s: %w: %w", lock.Name(), err, busy)
		}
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
