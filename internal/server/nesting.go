package server

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/pegasuskv/pegasus/internal/basics/localpath"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// Files that mark a node's directories: see docs/formats/node.md and core/replica.
const (
	identityFile = "identity.json" // in node.data_dir
	diskMarker   = "DATA_DIR"      // in each other directory of node.data_dirs
)

// CheckNesting refuses a new node whose directories contain, or lie inside, those of another node. Such
// a path is probably meant for that node, and would start an empty cluster in its place. A node that
// has an identity always passes.
func CheckNesting(cfg config.Server) error {
	if _, err := os.Stat(filepath.Join(cfg.Node.DataDir, identityFile)); !errors.Is(err, fs.ErrNotExist) {
		return nil // opening it reports other errors
	}
	if nested := Nesting(cfg); nested != "" {
		return fmt.Errorf("%s, and this node would start empty: to run that node, set its directory in the configuration; "+
			"for a new node, choose a separate directory, or move the old one away", nested)
	}
	return nil
}

// Nesting describes how a directory of a node contains, or lies inside, one of another node. It returns ""
// if none does.
func Nesting(cfg config.Server) string {
	own := localpath.Resolve(cfg.Node.DataDir)
	var disks []string // a node that has lost node.data_dir finds its own markers in these
	for _, dir := range cfg.Node.DataDirs {
		if filepath.Clean(dir) != filepath.Clean(cfg.Node.DataDir) {
			disks = append(disks, localpath.Resolve(dir))
		}
	}
	ofAnother := func(dir string) bool {
		if hasIdentity(dir) {
			return localpath.Resolve(dir) != own
		}
		return isFile(filepath.Join(dir, diskMarker)) && !slices.Contains(disks, localpath.Resolve(dir))
	}
	key := "node.data_dir"
	for _, dir := range append([]string{cfg.Node.DataDir}, cfg.Node.DataDirs...) {
		if nested := localpath.Nested(dir, ofAnother); nested != "" {
			return fmt.Sprintf("%s: %s %s, the data directory of another node", key, dir, nested)
		}
		key = "node.data_dirs"
	}
	return ""
}

// hasIdentity reports whether dir is a node's node.data_dir. Other programs have an identity.json
// too, so one that is damaged or unreadable counts only beside a lock file.
func hasIdentity(dir string) bool {
	path := filepath.Join(dir, identityFile)
	if !isFile(path) {
		return false
	}
	data, _ := os.ReadFile(path)
	return bytes.Contains(data, []byte(`"incarnation"`)) || isFile(filepath.Join(dir, lockFile))
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}
