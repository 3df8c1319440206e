package linksfile

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestFileIsValid(t *testing.T) {
	f := New("k:1", Cluster{"east", 1, []string{"e:1", "e:2"}, ""}, Cluster{"west", 2, []string{"w:1"}, Secured("/ca", "/token")})
	f.Kafka.Keys, f.Witness = "at: west", "t:1"
	f.Link(Link{Table: "a", Direction: "standby", Topic: "there", ReverseTopic: "back", Keys: "fence: strict, witness: third"})
	f.Link(Link{Name: "other", Table: "b", From: "west", To: "east"}).Feed(Feed{Name: "changes", Table: "c", Keys: "format: flat"})
	const want = `clusters:
  - {name: east, id: 1, meta: ["e:1", "e:2"]}
  - {name: west, id: 2, meta: ["w:1"], secured: true, tls: {ca_file: "/ca"}, token: {file: "/token"}}
kafka:
  - {name: main, brokers: ["k:1"], at: west}
witnesses:
  - {name: third, address: "t:1"}
links:
  - {name: a, table: a, from: east, to: west, direction: standby, kafka: main, replication_factor: 1, topic: there, reverse_topic: back, fence: strict, witness: third}
  - {name: other, table: b, from: west, to: east, kafka: main, replication_factor: 1}
feeds:
  - {name: changes, table: c, from: east, kafka: main, replication_factor: 1, format: flat}
`
	if _, err := links.Parse("links.yaml", []byte(f.String())); err != nil || f.String() != want {
		t.Errorf("%v\n%s", err, f)
	}
}

// withLiterals are the packages that spell out links files, each with its reason.
var withLiterals = map[string]string{
	"internal/testenv/linksfile":        "the expected output of the writer",
	"cmd/internal/cli/demo":             "part of the product",
	"duplication/links":                 "tests of the parser",
	"internal/services/linker/linkplan": "parsed, and never applied",
	"test/topologies":                   "parsed, and applied to models",
	"cmd/internal/cli/clitest":          "applied to fake clusters",
	"cmd/internal/cli":                  "bad input",
}

// brokerList is in every links file, in flow or block style.
var brokerList = regexp.MustCompile(`\bbrokers:(\s|\\n)+(\[|- )`)

func TestNoOtherPackageWritesLinksFiles(t *testing.T) {
	tree, found := os.DirFS("../../.."), map[string]bool{}
	testenv.Must(t, fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && name != "." && strings.HasPrefix(entry.Name(), ".") {
			return fs.SkipDir
		}
		if err != nil || path.Ext(name) != ".go" {
			return err
		}
		source, err := fs.ReadFile(tree, name)
		if dir := path.Dir(name); strings.Contains(string(source), "brokers:") && brokerList.Match(source) {
			if found[dir] = true; withLiterals[dir] == "" {
				t.Errorf("%s spells out a links file: use internal/testenv/linksfile", name)
			}
		}
		return err
	}))
	for dir := range withLiterals {
		if !found[dir] {
			t.Errorf("%s has no links file: remove it from withLiterals", dir)
		}
	}
}
