package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/gofail/code"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

const (
	module      = "github.com/pegasuskv/pegasus"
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
// files that have any: the tree itself is not touched, and no other build knows them. With race it has the race detector. It returns the
// names of the fail points.
func buildServer(ctx context.Context, dir string, points, race bool) (binary string, names []string, err error) {
	args := []string{"-race=" + strconv.FormatBool(race)}
	if points {
		overlay, found, err := writeOverlay(ctx, filepath.Join(dir, "overlay"))
		if err != nil {
			return "", nil, err
		}
		args, names = append(args, "-overlay", overlay), found
	}
	binary, err = harness.Build(ctx, dir, args...)
	return binary, names, err
}

// writeOverlay writes what `go build -overlay` needs: the files with fail points, translated, and per package what they call.
func writeOverlay(ctx context.Context, dir string) (file string, names []string, err error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", module).Output()
	if err != nil {
		return "", nil, fmt.Errorf("find the module: %w", err)
	}
	o := overlay{dir: dir, Replace: map[string]string{}, packages: map[string][]*code.Failpoint{}}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", nil, err
	}
	root := strings.TrimSpace(string(out))
	for _, top := range []string{"core", "bulkload", "internal/server"} {
		if err := filepath.WalkDir(filepath.Join(root, top), o.visit); err != nil {
			return "", nil, err
		}
	}
	if names, err = o.writePackages(); err != nil {
		return "", nil, err
	}
	text, err := json.Marshal(&o)
	if err != nil {
		return "", nil, err
	}
	file = filepath.Join(dir, "overlay.json")
	return file, names, os.WriteFile(file, text, 0o644)
}

// overlay is the file of that name, and what leads to it.
type overlay struct {
	Replace map[string]string

	dir      string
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
	return o.replace(path, translated.Bytes())
}

func (o *overlay) replace(path string, source []byte) error {
	file := filepath.Join(o.dir, fmt.Sprintf("%d.go", len(o.Replace)))
	o.Replace[path] = file
	return os.WriteFile(file, source, 0o644)
}

// writePackages adds two files to each package: its fail points, and what crash points call.
func (o *overlay) writePackages() (names []string, err error) {
	for dir, points := range o.packages {
		name := filepath.Base(dir)
		var binding bytes.Buffer
		if err := code.NewBinding(name, points).Write(&binding); err != nil {
			return nil, err
		}
		if err := o.replace(filepath.Join(dir, "fail.points.go"), binding.Bytes()); err != nil {
			return nil, err
		}
		crashes := slices.ContainsFunc(points, func(p *code.Failpoint) bool { return strings.HasPrefix(p.Name(), crashPrefix) })
		if crashes {
			if err := o.replace(filepath.Join(dir, "fail.crash.go"), fmt.Appendf(nil, crashSource, name)); err != nil {
				return nil, err
			}
		}
		for _, p := range points {
			names = append(names, p.Name())
		}
	}
	slices.Sort(names)
	return names, nil
}
