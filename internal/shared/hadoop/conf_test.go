package hadoop

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// writeTree writes files into a new folder, whose path replaces DIR in their text.
func writeTree(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		file := filepath.Join(dir, name)
		testenv.WriteFile(t, file, strings.ReplaceAll(text, "DIR", dir))
	}
	return dir
}

func TestExpandIsBounded(t *testing.T) {
	conf := Conf{"a": "${b}", "b": "${a}", "c": "x${d}y${e}", "d": "1"}
	if got := conf.Expand("${a}"); !strings.HasPrefix(got, "${") {
		t.Errorf("a circle became %q", got)
	}
	if got := conf.Expand("${c}"); got != "x1y${e}" {
		t.Errorf("got %q", got)
	}
}

func TestWebURL(t *testing.T) {
	ha := Conf{"fs.defaultFS": "hdfs://ns", "dfs.ha.namenodes.ns": "a,b", "dfs.http.policy": "HTTPS_ONLY"}
	for _, c := range []struct {
		conf            Conf
		authority, want string
	}{
		{nil, "h:9000,i", "webhdfs://h:9870,i:9870/x"},
		{Conf{HTTP.key: "0.0.0.0:50070"}, "h", "webhdfs://h:50070/x"},
		{Conf{RPC.key + ".ns": "h:1", HTTP.key + ".ns": "h:2"}, "ns", "webhdfs://ns/x"},
		{ha, "", "swebhdfs://ns/x"},
		{ha, "ns:8020", "swebhdfs://ns/x"},
		{ha, "other", "swebhdfs://other:9871/x"},
	} {
		if got := c.conf.WebURL(c.authority, "/x"); got != c.want {
			t.Errorf("%q with %v: got %s, want %s", c.authority, c.conf, got, c.want)
		}
	}
}
