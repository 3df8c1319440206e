package main

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/gofail/code"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

const (
	crashPrefix = "crash"            // fail points of this name end the process
	clockShift  = "wallClockShiftMS" // fail point whose value is added to the wall clock, in ms
)

// crashSource is what a crash point does: the process is gone at once, as after kill -9. Nothing is cleaned up, nothing deferred runs.
const crashSource = `// Package file of a build with fail points.
package %s

import "syscall"

func crash() {
	_ = syscall.Kill(syscall.Getpid(), syscall.SIGKILL)
	select {}
}
`

// buildServer builds the pegasus binary into dir. With points it is a build whose fail points can be switched on, made of a copy of the
// files that have any: the tree itself is not touched, and no other build knows them. With race it has the race detector.
func buildServer(ctx context.Context, dir string, points, race bool) (string, error) {
	args := []string{"-race=" + strconv.FormatBool(race)}
	if points {
		overlay, _, err := writeOverlay(ctx, dir)
		if err != nil {
			return "", err
		}
		args = append(args, "-overlay", overlay)
	}
	return harness.Build(ctx, dir, args...)
}

// writeOverlay writes what `go build -overlay` needs: the files with fail points, translated, and per package what they call. It also
// returns the names of the fail points.
func writeOverlay(ctx context.Context, dir string) (file string, names []string, err error) {
	root, err := harness.SourceDir(ctx)
	if err != nil {
		return "", nil, err
	}
	o := overlay{sources: map[string][]byte{}, packages: map[string][]*code.Failpoint{}}
	for _, top := range []string{"core", "bulkload", "internal/server"} {
		if err := filepath.WalkDir(filepath.Join(root, top), o.visit); err != nil {
			return "", nil, err
		}
	}
	if names, err = o.addPackages(); err != nil {
		return "", nil, err
	}
	file, err = harness.Overlay(dir, o.sources)
	return file, names, err
}

// overlay collects the files of a build with fail points.
type overlay struct {
	sources  map[string][]byte            // by path
	packages map[string][]*code.Failpoint // by directory
}

// visit translates one file, if it has fail points.
func (o *overlay) visit(path string, entry fs.DirEntry, err error) error {
	if err != nil || entry.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
		return err
	}
	source, err := os.ReadFile(path)
	if err != nil || !bytes.Contains(source, []byte("// gofail: var ")) {
		return err
	}
	var translated bytes.Buffer
	points, err := code.ToFailpoints(&translated, bytes.NewReader(source))
	if err != nil {
		return fmt.Errorf("fail points of %s: %w", path, err)
	}
	o.packages[filepath.Dir(path)] = append(o.packages[filepath.Dir(path)], points...)
	o.sources[path] = translated.Bytes()
	return nil
}

// addPackages adds two files to each package: its fail points, and what crash points call.
func (o *overlay) addPackages() (names []string, err error) {
	for dir, points := range o.packages {
		name := filepath.Base(dir)
		var binding bytes.Buffer
		if err := code.NewBinding(name, points).Write(&binding); err != nil {
			return nil, err
		}
		o.sources[filepath.Join(dir, "fail.points.go")] = binding.Bytes()
		for _, p := range points {
			names = append(names, p.Name())
			if strings.HasPrefix(p.Name(), crashPrefix) {
				o.sources[filepath.Join(dir, "fail.crash.go")] = fmt.Appendf(nil, crashSource, name)
			}
		}
	}
	slices.Sort(names)
	return names, nil
}
