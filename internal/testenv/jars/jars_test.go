//suite:norace
package jars

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestJavaMajor(t *testing.T) {
	for printed, want := range map[string]int{
		"openjdk version \"17.0.15\" 2025-04-15\nOpenJDK Runtime": 17,
		"java version \"1.8.0_402\"\nJava(TM) SE":                 1,
		"openjdk version \"21\" 2023-09-19":                       21,
	} {
		if got, err := javaMajor(printed); err != nil || got != want {
			t.Errorf("%q: got %d, %v, want %d", printed, got, err, want)
		}
	}
	if _, err := javaMajor("command not found"); err == nil {
		t.Error("no version was read without complaint")
	}
}

func TestOldJavaIsRefused(t *testing.T) {
	home := t.TempDir()
	t.Setenv("JAVA_HOME", home)
	writeScript(t, filepath.Join(home, "bin", "java"), "#!/bin/sh\necho 'openjdk version \"11.0.2\"' >&2\n")
	if _, err := FindJava(t.Context()); err == nil || !strings.Contains(err.Error(), "is Java 11") || !strings.Contains(err.Error(), InstallLine) {
		t.Errorf("got %v", err)
	}
}

// A jar that differs from its checksum, is missing, or is not in the list, never enters the cache.
func TestJarsAreVerified(t *testing.T) {
	bin, cache := t.TempDir(), t.TempDir()
	t.Setenv(CacheVariable, cache)
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	for name, c := range map[string]struct{ does, want string }{
		"one wrong jar":    {`echo bad > "$dir"/HikariCP.jar`, "HikariCP.jar is not in the list"},
		"no jar":           {`true`, "no such file"},
		"Maven that fails": {`echo no network; exit 1`, "no network"},
	} {
		t.Run(name, func(t *testing.T) {
			script := "#!/bin/sh\nfor a; do case $a in -DoutputDirectory=*) dir=${a#*=};; esac; done\nmkdir -p \"$dir\"\n" + c.does + "\n"
			writeScript(t, filepath.Join(bin, "mvn"), script)
			if _, err := Kafka.Fetch(t.Context()); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
			if found, _ := filepath.Glob(filepath.Join(cache, "*", "lib")); len(found) > 0 {
				t.Errorf("%v is in the cache", found)
			}
		})
	}
	lib := t.TempDir()
	if err := os.WriteFile(filepath.Join(lib, "a.jar"), []byte("changed"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := verify(lib, []jar{{"a.jar", strings.Repeat("0", 64)}}); err == nil || !strings.Contains(err.Error(), "a.jar has SHA-256") {
		t.Errorf("a changed jar: got %v", err)
	}
}

func TestOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "made")
	if err := Once(t.Context(), path, func(string) error { return errors.New("broke") }); err == nil {
		t.Error("the error of build was lost")
	}
	builds := 0
	build := func(temporary string) error { builds++; return os.Mkdir(temporary, 0o755) }
	for range 2 {
		if err := Once(t.Context(), path, build); err != nil {
			t.Fatal(err)
		}
	}
	if builds != 1 {
		t.Errorf("built %d times", builds)
	}
}

func writeScript(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}
