package testenv

import (
	"errors"
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// packageDir is where go test has started the process. Tests may change the working directory.
var packageDir, _ = os.Getwd()

// DependOnTree makes go test run the package's tests again after any change to the source tree. Its cache
// knows the files that a test opens, but not those that a child process reads, such as the compiler of
// the server. The cache also ignores what TestMain opens, so a call from there is an error.
func DependOnTree() error { return listTree() }

// listTree lists each directory. The cache then notes the name, size and time of each entry.
var listTree = sync.OnceValue(func() error {
	if !testing.Testing() {
		return nil
	}
	if !testsHaveBegun() {
		return errors.New("go test would cache a result that ignores the source tree: make this call in a test, and not in TestMain")
	}
	root, err := moduleRoot(packageDir)
	if err != nil {
		return err
	}
	return filepath.WalkDir(root, func(dir string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist): // another test's tool has removed its output
			return nil
		case err == nil && entry.IsDir() && dir != root && isOutput(entry.Name()):
			return fs.SkipDir
		}
		return err
	})
})

// testsHaveBegun reports whether m.Run has been called. It creates the log from which go test learns what a test opens.
func testsHaveBegun() bool {
	log := flag.Lookup("test.testlogfile").Value.String()
	_, err := os.Stat(log)
	return flag.Parsed() && (log == "" || err == nil)
}

// isOutput reports whether a directory belongs to git or to a build tool.
func isOutput(name string) bool {
	return strings.HasPrefix(name, ".") || name == "target" || name == "node_modules"
}

func moduleRoot(dir string) (string, error) {
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
	}
	return "", errors.New("the test does not run inside the source tree: start it with go test")
}
