// Package localpath interprets the paths that users give for files on this machine.
package localpath

import (
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
)

// Expand replaces the ~ of "~" or "~/PATH" by the home directory of the process's user. A path that
// exists as it is written stays: releases up to 0.4.0 took ~ for a folder in the working directory,
// and a node may have its data there.
func Expand(path string) string {
	if path != "~" && !strings.HasPrefix(path, "~/") {
		return path
	}
	if _, err := os.Lstat(path); err == nil {
		return path
	}
	home, err := os.UserHomeDir()
	if err != nil { // a service may have no $HOME
		account, err := user.Current()
		if err != nil || account.HomeDir == "" {
			return path
		}
		home = account.HomeDir
	}
	return filepath.Join(home, path[1:])
}

// Within reports whether a clean, absolute name is root or below it.
func Within(root, name string) bool {
	return name == root || strings.HasPrefix(name, strings.TrimSuffix(root, "/")+"/")
}

// Resolve returns an absolute name without symbolic links in the part of it that exists.
func Resolve(name string) string {
	name = absolute(name)
	for dir := name; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if real, err := filepath.EvalSymlinks(dir); err == nil {
			return filepath.Join(real, name[len(dir):])
		}
	}
	return name
}

func absolute(name string) string {
	if abs, err := filepath.Abs(name); err == nil {
		return abs
	}
	return name
}

// Nested looks at dir, which need not exist, and above and below it for a directory that matches. It
// returns a phrase such as "is inside /a" or "contains /a/b/c", or "" if it finds none.
func Nested(dir string, matches func(dir string) bool) string {
	real := Resolve(dir)
	if matches(real) {
		return "is " + real
	}
	for _, at := range []string{real, absolute(dir)} {
		for at != filepath.Dir(at) {
			if at = filepath.Dir(at); matches(at) {
				return "is inside " + at
			}
		}
	}
	if found := findBelow(real, matches); found != "" {
		return "contains " + found
	}
	return ""
}

// maxSearched bounds the search of a large tree: after this many directories, it lists no further one.
const maxSearched = 10_000

// systemFolders are where file systems keep remains and copies of what was once in a directory.
var systemFolders = []string{"lost+found", ".snapshot", ".snapshots", ".zfs"}

// findBelow searches breadth first. It skips what it cannot read, and follows symbolic links unless
// they lead to root or above it.
func findBelow(root string, matches func(dir string) bool) string {
	seen := map[string]bool{}
	for queue := []string{root}; len(queue) > 0 && len(seen) < maxSearched; queue = queue[1:] {
		entries, _ := os.ReadDir(queue[0])
		for _, e := range entries {
			if !e.IsDir() && e.Type() != os.ModeSymlink || slices.Contains(systemFolders, e.Name()) {
				continue
			}
			path := filepath.Join(queue[0], e.Name())
			real := path
			if !e.IsDir() {
				real = Resolve(path)
			}
			if seen[real] || Within(real, root) {
				continue
			}
			if matches(real) {
				return path
			}
			seen[real], queue = true, append(queue, real)
		}
	}
	return ""
}
