package server

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// plant creates files below the working directory: "DIR/" is a directory, "LINK>TARGET" a symbolic link,
// "FILE=TEXT" a file, and any other word the data directory of a node.
func plant(t *testing.T, tree string) {
	for entry := range strings.FieldsSeq(tree) {
		if !strings.ContainsAny(entry, ">=") && !strings.HasSuffix(entry, "/") {
			entry += `/identity.json={"incarnation":"x"}`
		}
		path, target, isLink := strings.Cut(entry, ">")
		path, text, isFile := strings.Cut(path, "=")
		testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		if isLink {
			testenv.Must(t, os.Symlink(target, path))
		} else if isFile {
			testenv.Must(t, os.WriteFile(path, []byte(text), 0o600))
		}
	}
}

func TestNesting(t *testing.T) {
	for _, c := range []struct{ name, tree, dirs, want string }{
		{"contains", "a/node1", "a", "contains"},
		{"contains, deeper", "a/.b/c/d/e/node1", "a", "contains"},
		{"inside", "a", "a/b", "is inside"},
		{"inside, deeper", "a a/b/c/", "a/b/c/d", "is inside"},
		{"link to the parent of a node", "a/node1 link>a", "link", "contains"},
		{"link into a node", "a a/b/ link>a/b", "link/c", "is inside"},
		{"link out of a node", "a disk/ a/b>../disk", "a/b", "is inside"},
		{"contains a link to a node", "disk/node1 a/node1>../disk/node1", "a", "contains"},
		{"contains a link to a disk", "disk/node1 a/disk>../disk", "a", "contains"},
		{"damaged identity", "a/b/identity.json= a/b/LOCK=", "a", "contains"},
		{"further directory of another", "disk/DATA_DIR=x", "disk disk", "node.data_dir: disk is /"},
		{"own further directory inside another", "a", "new a/b", "node.data_dirs: a/b is inside"},
		{"own further directory is another", "a", "new a", "node.data_dirs: a is /"},

		{"beside", "a/node1", "a/node10", ""},
		{"beside, by way of it", "a/node1", "a/node1/../node2", ""},
		{"existing outer node", "a a/node1", "a", ""},
		{"existing inner node", "a a/node1", "a/node1", ""},
		{"lost its first disk", "disk/DATA_DIR=x", "disk/first disk", ""},
		{"remains and snapshots", "a/lost+found/#12 a/.zfs/snapshot/monday", "a", ""},
		{"loops", "other a/up>.. a/self>. a/loop>loop a/b/c>../b a/broken>missing", "a", ""},
		{"file of another program", `identity.json={"user":"x"} a/identity.json/`, "b", ""},
		{"witness", "a/witness/witness.json={} a/witness/LOCK=", "a", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			plant(t, c.tree)
			dirs := strings.Fields(c.dirs)
			err := CheckNesting(config.Server{Node: config.Node{DataDir: dirs[0], DataDirs: dirs[1:]}})
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

func TestNestingSkipsUnreadableFolders(t *testing.T) {
	t.Chdir(t.TempDir())
	testenv.Must(t, os.Mkdir("closed", 0))
	cfg := config.Server{Node: config.Node{DataDir: "."}}
	testenv.Must(t, CheckNesting(cfg))
	if plant(t, "open/node1"); CheckNesting(cfg) == nil {
		t.Error("the node after the unreadable folder was not found")
	}
}

// The directories are those of a real node, so that a change of its files cannot go unnoticed.
func TestNestedNodeCreatesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	open := func(dir string, more ...string) error {
		cfg := config.DefaultServer()
		cfg.Cluster.Name, cfg.Node.ID, cfg.Node.DataDir, cfg.Node.DataDirs = "one", 1, dir, more
		cfg.Listen = config.Listen{Meta: "127.0.0.1:0", Data: "127.0.0.1:0", Peer: "127.0.0.1:0"}
		cfg.Meta.Members = []config.Member{{ID: 1, Client: cfg.Listen.Meta, Peer: cfg.Listen.Peer}}
		s, err := Open(t.Context(), cfg, slog.New(slog.DiscardHandler), Build{})
		if err != nil {
			return err
		}
		return s.Close()
	}
	plant(t, "lib/ mnt/")
	testenv.Must(t, open("lib/node1", "mnt/disk"))
	for _, dir := range []string{"lib", "mnt", "lib/node1/new"} {
		if err := open(dir); err == nil || !strings.Contains(err.Error(), "another node") {
			t.Errorf("%s: %v", dir, err)
		}
		if entries, _ := os.ReadDir(dir); len(entries) > 1 {
			t.Errorf("%s has %v", dir, entries)
		}
	}
}
