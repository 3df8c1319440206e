package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestTextKeepsItsSpelling(t *testing.T) {
	for _, text := range strings.Fields("007 0042 1.10 1e3 0x1F 1_000 +1 yes no true False .inf .NaN 12:30 null NULL") {
		cfg, _, err := load(t, fmt.Sprintf("cluster: {name: %s}\nnode:\n  data_dirs: [%[1]s, x]\n", text))
		if err != nil || cfg.Cluster.Name != text || !slices.Equal(cfg.Node.DataDirs, []string{text, "x"}) {
			t.Errorf("%s: got %q and %q, error %v", text, cfg.Cluster.Name, cfg.Node.DataDirs, err)
		}
	}
	cfg := DefaultClient()
	if _, err := Load(&cfg, testenv.TempFile(t, "pegasus.yaml", "client: {hdfs: {user: 007}}"), nil); err != nil || cfg.Client.HDFS.User != "007" {
		t.Errorf("client.hdfs.user is %q, error %v", cfg.Client.HDFS.User, err)
	}
}

func TestNullUnsetsAKey(t *testing.T) {
	cfg, _, err := load(t, "cluster:\n  name:\nnode: {data_dir: ~, labels: null}\nbackup: {key_file: null}\n")
	if err != nil || cfg.Cluster.Name+cfg.Node.DataDir+cfg.Backup.KeyFile != "" || len(cfg.Node.Labels) > 0 {
		t.Errorf("got %+v, error %v", cfg, err)
	}
}

func TestFileSavedOnWindows(t *testing.T) {
	cfg, origins, err := load(t, "\uFEFF# comment\r\ncluster:\r\n  name: a\r\n")
	if err != nil || cfg.Cluster.Name != "a" || origins["cluster.name"] != "pegasus.yaml:3" {
		t.Errorf("got %q from %s, error %v", cfg.Cluster.Name, origins["cluster.name"], err)
	}
	if _, _, err := load(t, "\xff\xfea\x00:\x00"); err == nil || !strings.Contains(err.Error(), "save it as UTF-8") {
		t.Errorf("UTF-16: %v", err)
	}
}

func TestInvisibleCharactersAreNamed(t *testing.T) {
	for content, want := range map[string]string{
		"cluster:\n\tname: a\n":               "line 2 is indented with a tab",
		"cluster:\n  id: 1\n  name:\u00A0a\n": "line 3 has a no-break space",
	} {
		if _, _, err := load(t, content); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
