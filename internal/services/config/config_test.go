package config

import (
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/internal/basics/spelling"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var update = flag.Bool("update", false, "rewrite the generated page docs/reference/config.md")

const smallest = `
cluster:
  name: test
node:
  id: 1
  data_dir: /tmp/x
meta:
  members:
    - {id: 1, client: "127.0.0.1:34601", peer: "127.0.0.1:34701"}
`

func load(t *testing.T, content string, args ...string) (Server, Origins, error) {
	t.Helper()
	cfg := DefaultServer()
	flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
	AddFlags(flags, cfg)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	path := testenv.TempFile(t, "pegasus.yaml", content)
	origins, err := Load(&cfg, path, flags)
	if err != nil { // the directory of a test has a random name
		err = errorText(strings.ReplaceAll(err.Error(), path, "pegasus.yaml"))
	}
	for key, origin := range origins {
		origins[key] = strings.ReplaceAll(origin, path, "pegasus.yaml")
	}
	return cfg, origins, err
}

type errorText string

func (e errorText) Error() string { return string(e) }

func TestSmallestFileIsValid(t *testing.T) {
	cfg, _, err := load(t, smallest)
	if err != nil {
		t.Fatal(err)
	}
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	want := []Member{{ID: 1, Client: "127.0.0.1:34601", Peer: "127.0.0.1:34701"}}
	if !reflect.DeepEqual(cfg.Meta.Members, want) {
		t.Errorf("members %v, want %v", cfg.Meta.Members, want)
	}
	if cfg.Raft.Tick != 50*time.Millisecond || cfg.Storage.SlowSync != time.Second {
		t.Errorf("defaults were lost: tick %s, slow sync %s", cfg.Raft.Tick, cfg.Storage.SlowSync)
	}
}

// A flag goes before the environment, that before the file, that before the default; and each value says where it is from.
func TestOrderOfSources(t *testing.T) {
	t.Setenv("PEGASUS_RAFT_TICK", "30ms")
	t.Setenv("PEGASUS_LIMITS_CONNECTIONS", "40")
	content := smallest + "raft: {tick: 20ms, election_ticks: 20}\nlimits: {connections: 20}\n"
	cfg, origins, err := load(t, content, "--raft.tick=40ms", "--protocol.host_ports")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		key, origin string
		got, want   any
	}{
		{"raft.tick", "flag --raft.tick", cfg.Raft.Tick, 40 * time.Millisecond},
		{"limits.connections", "env PEGASUS_LIMITS_CONNECTIONS", cfg.Limits.Connections, 40},
		{"raft.election_ticks", "pegasus.yaml:10", cfg.Raft.ElectionTicks, 20},
		{"raft.heartbeat_ticks", "default", cfg.Raft.HeartbeatTicks, 2},
		{"protocol.host_ports", "flag --protocol.host_ports", cfg.Protocol.HostPorts, true},
	} {
		if row.got != row.want || origins[row.key] != row.origin {
			t.Errorf("%s = %v from %q, want %v from %q", row.key, row.got, origins[row.key], row.want, row.origin)
		}
	}
}

func TestListsFromEnvironment(t *testing.T) {
	t.Setenv("PEGASUS_NODE_LABELS", "rack=r1, zone=z2")
	t.Setenv("PEGASUS_NODE_ROLES", "data")
	t.Setenv("PEGASUS_META_MEMBERS", "1@a:1/b:2,2@c:3/d:4")
	cfg, _, err := load(t, smallest)
	if err != nil {
		t.Fatal(err)
	}
	if got := cfg.Labels(); !reflect.DeepEqual(got, map[string]string{"rack": "r1", "zone": "z2"}) {
		t.Errorf("labels %v", got)
	}
	if !reflect.DeepEqual(cfg.Node.Roles, []string{"data"}) {
		t.Errorf("roles %v: the default must be replaced, not overlaid", cfg.Node.Roles)
	}
	if want := []Member{{1, "a:1", "b:2"}, {2, "c:3", "d:4"}}; !reflect.DeepEqual(cfg.Meta.Members, want) {
		t.Errorf("members %v, want %v", cfg.Meta.Members, want)
	}
}

// Each of these mistakes must be found, with its place, and with what was meant where that can be told.
func TestRefusedFiles(t *testing.T) {
	for name, row := range map[string]struct{ content, want string }{
		"unknown key":         {"node:\n  datadir: /x\n", "pegasus.yaml:2: unknown key node.datadir, did you mean node.data_dir?"},
		"unknown section":     {"\nnodes:\n  id: 1\n", "pegasus.yaml:3: unknown key nodes.id, did you mean node.id?"},
		"nothing near":        {"zzzzzzzzzz: 1\n", "pegasus.yaml:1: unknown key zzzzzzzzzz"},
		"value for section":   {"node: 1\n", "pegasus.yaml:1: node: want keys and values"},
		"section for value":   {"node:\n  id:\n    x: 1\n", "pegasus.yaml:3: node.id is a value, not a section"},
		"no unit":             {"raft:\n  tick: 100\n", `raft.tick: "100" is not a duration`},
		"text for number":     {"node:\n  id: abc\n", `node.id: "abc" is not a number (pegasus.yaml:2)`},
		"negative for number": {"node:\n  id: -1\n", "node.id: "},
		"truth for number":    {"node:\n  id: true\n", "node.id: true is not a whole number (pegasus.yaml:2)"},
		"fraction":            {"node:\n  id: 1.5\n", "node.id: 1.5 is not a whole number (pegasus.yaml:2)"},
		"decimal unit":        {"storage: {cache_bytes: 64MB}\n", `storage.cache_bytes: "64MB" is not a size`},
		"member":              {"meta:\n  members: ['1@x']\n", "meta.members: \"1@x\" is not a member"},
		"member's field":      {"meta:\n  members:\n  - {id: 1, clent: x}\n", "clent"},
		"key twice":           {"node: {id: 1}\nnode: {id: 2}\n", "node"},
		"not YAML":            {"node: [1\n", "pegasus.yaml:1:7: node: "},
		"two documents":       {"node: {id: 1}\n---\nnode: {id: 2}\n", "pegasus.yaml:2: contains 2 YAML documents"},
		"list on top":         {"- 1\n", "pegasus.yaml:1: top level: want keys and values"},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, err := load(t, row.content)
			if err == nil || !strings.Contains(err.Error(), row.want) {
				t.Errorf("got error %v, want one with %q", err, row.want)
			}
		})
	}
}

func TestAllMistakesOfAFileAreShown(t *testing.T) {
	_, _, err := load(t, "node: {id: x, stop_timeout: 3}\nraft: {election_ticks: y}\n")
	for _, key := range []string{"node.id", "node.stop_timeout", "raft.election_ticks"} {
		if err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("no complaint about %s in: %v", key, err)
		}
	}
}

// A section whose keys are all commented out keeps the defaults, and a file of comments is an empty one.
func TestEmptySections(t *testing.T) {
	for _, content := range []string{"raft:\n  # tick: 1s\nnode:\n  id: 7\n", "# nothing\n", ""} {
		cfg, _, err := load(t, content)
		if err != nil {
			t.Fatalf("%q: %v", content, err)
		}
		if cfg.Raft != DefaultServer().Raft {
			t.Errorf("%q: raft is %+v", content, cfg.Raft)
		}
	}
}

func TestUnknownVariable(t *testing.T) {
	t.Setenv("PEGASUS_NODE_DATADIR", "/x")
	_, _, err := load(t, smallest)
	if err == nil || !strings.Contains(err.Error(), "PEGASUS_NODE_DATADIR, did you mean PEGASUS_NODE_DATA_DIR?") {
		t.Errorf("got %v", err)
	}
}

func TestValidate(t *testing.T) {
	valid := func() Server {
		cfg := DefaultServer()
		cfg.Cluster.Name, cfg.Node.ID, cfg.Node.DataDir = "test", 1, "/tmp/x"
		cfg.Meta.Members = []Member{{1, "127.0.0.1:34601", "127.0.0.1:34701"}}
		return cfg
	}
	if err := valid().Validate(); err != nil {
		t.Fatal(err)
	}
	for want, change := range map[string]func(*Server){
		"cluster.name: is not set":                         func(c *Server) { c.Cluster.Name = "" },
		`cluster.name: "A_b" is not a valid name`:          func(c *Server) { c.Cluster.Name = "A_b" },
		"cluster.id: 128 is above 127":                     func(c *Server) { c.Cluster.ID = 128 },
		"cluster.id: 0 is below 1":                         func(c *Server) { c.Cluster.ID = 0 },
		"node.id: is not set":                              func(c *Server) { c.Node.ID = 0 },
		`node.roles: "dat" is not one of meta, data`:       func(c *Server) { c.Node.Roles = []string{"meta", "dat"} },
		"node.roles: is empty":                             func(c *Server) { c.Node.Roles = nil },
		"node.data_dirs: /d1/ is given twice":              func(c *Server) { c.Node.DataDirs = []string{"/d1", "/d1/"} },
		"node.data_dirs: an entry is empty":                func(c *Server) { c.Node.DataDirs = []string{""} },
		`node.labels: "rack" is not NAME=VALUE`:            func(c *Server) { c.Node.Labels = []string{"rack"} },
		"node.labels: rack is given twice":                 func(c *Server) { c.Node.Labels = []string{"rack=a", "rack=b"} },
		"advertise.data: is not set":                       func(c *Server) { c.Listen.Data = ":34801" },
		"advertise.peer: is not set":                       func(c *Server) { c.Listen.Peer = "[::]:34701" },
		`advertise.meta: "0.0.0.0:1" has no host`:          func(c *Server) { c.Advertise.Meta = "0.0.0.0:1" },
		`listen.meta: "x" is not HOST:PORT`:                func(c *Server) { c.Listen.Meta = "x" },
		`listen.peer: "1.2.3.4:0": port "0"`:               func(c *Server) { c.Listen.Peer = "1.2.3.4:0" },
		"listen.data: 127.0.0.1:34601 is already used by ": func(c *Server) { c.Listen.Data = c.Listen.Meta },
		"meta.members: is not set":                         func(c *Server) { c.Meta.Members = nil },
		"meta.members: does not list node 2":               func(c *Server) { c.Node.ID = 2 },
		"meta.members: lists node 1, which has no meta":    func(c *Server) { c.Node.Roles = []string{"data"} },
		"meta.members: 2 members tolerate":                 func(c *Server) { c.Meta.Members = append(c.Meta.Members, Member{2, "a:1", "b:1"}) },
		"meta.members: id 1 is given twice":                func(c *Server) { c.Meta.Members = append(c.Meta.Members, c.Meta.Members[0]) },
		"raft.heartbeat_ticks: 4: an election":             func(c *Server) { c.Raft.HeartbeatTicks = 4 },
		"raft.election_ticks: 3 ticks minus":               func(c *Server) { c.Raft.ElectionTicks, c.Raft.HeartbeatTicks = 3, 1 },
		"raft.tick: 1ms is below 10ms":                     func(c *Server) { c.Raft.Tick = time.Millisecond },
		"storage.cache_bytes: 1MiB is below 8MiB":          func(c *Server) { c.Storage.CacheBytes = 1 << 20 },
		"limits.write_request_bytes: 9MiB is above 8MiB":   func(c *Server) { c.Limits.WriteRequestBytes = 9 << 20 },
		"limits.frame_bytes: 1MiB is too small":            func(c *Server) { c.Limits.FrameBytes = 1 << 20 },
		"tls: only some of":                                func(c *Server) { c.TLS.CertFile = "/x" },
		"export.certificate_names: needs":                  func(c *Server) { c.Export.CertificateNames = []string{"rome.example"} },
		`log.level: "loud" is not one of`:                  func(c *Server) { c.Log.Level = "loud" },
	} {
		cfg := valid()
		change(&cfg)
		if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestValidateShowsEveryComplaint(t *testing.T) {
	err := DefaultServer().Validate()
	for _, key := range []string{"cluster.name", "node.id", "node.data_dir", "meta.members"} {
		if !strings.Contains(err.Error(), key+": ") {
			t.Errorf("no complaint about %s in:\n%v", key, err)
		}
	}
}

// Every key is documented, and no two share a variable or a flag; whatever a key prints, it also reads.
func TestEveryField(t *testing.T) {
	seen := map[string]string{}
	fields := append(Fields(DefaultServer()), Fields(DefaultClient())...)
	for _, f := range fields {
		if len(f.Desc) < 20 || !strings.HasSuffix(f.Desc, ".") {
			t.Errorf("%s is described as %q", f.Key, f.Desc)
		}
		if strings.ToLower(f.Key) != f.Key {
			t.Errorf("%s: keys are lower case, they are compared so", f.Key)
		}
		for _, name := range []string{f.Env, "--" + f.Flag} {
			if other, taken := seen[name]; taken {
				t.Errorf("%s belongs to %s and %s", name, other, f.Key)
			}
			seen[name] = f.Key
		}
	}
}

func TestFlagsReadWhatTheyPrint(t *testing.T) {
	var args []string
	for _, f := range Fields(DefaultServer()) {
		if f.Default != "" {
			args = append(args, "--"+f.Flag+"="+f.Default)
		}
	}
	cfg, _, err := load(t, "", args...)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(cfg, DefaultServer()) {
		t.Errorf("got %+v\nwant %+v", cfg, DefaultServer())
	}
}

func TestNearest(t *testing.T) {
	keys := names(Fields(DefaultServer()))
	for name, want := range map[string]string{
		"node.datadir": "node.data_dir", "raft.tik": "raft.tick", "loglevel": "log.level", "completely.different.thing": "",
	} {
		if got := spelling.Nearest(name, keys); got != want {
			t.Errorf("Nearest(%q) = %q, want %q", name, got, want)
		}
	}
}

// The page is made from the structs; run the test with -update after a change.
func TestDocsAreUpToDate(t *testing.T) {
	path := filepath.Join("..", "..", "..", "docs", "reference", "config.md")
	if *update {
		if err := os.WriteFile(path, []byte(Docs()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	page := testenv.ReadFile(t, path)
	if page != Docs() {
		t.Errorf("%s differs from the structs: go test ./internal/services/config -run Docs -update", path)
	}
}

func TestRangeErrorsGiveTheLine(t *testing.T) {
	cfg, origins, err := load(t, "raft:\n  tick: 2d\n")
	if err != nil {
		t.Fatal(err)
	}
	got := origins.Locate(cfg.Validate()).Error()
	for _, want := range []string{"raft.tick: 48h0m0s is above 10s (pegasus.yaml:2)", "node.id: is not set\n"} {
		if !strings.Contains(got, want) {
			t.Errorf("got %s\nwant %q", got, want)
		}
	}
}
