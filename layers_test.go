// Package pegasus_test holds the layers: who may import whom. docs/architecture.md shows the same rows.
package pegasus_test

import (
	"errors"
	"fmt"
	"go/build"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/pegasuskv/pegasus"

// layers is the table. A row reads SUBJECT VERB OBJECTS; a name that ends in /... stands for everything below it as well.
//
//	A imports only B, C        of this module, A's own code imports nothing else but internal/retry (tests may)
//	A never imports B, C       neither A's code nor its tests
//	A itself never imports B   A's own code does not (tests may)
//	A is imported only by B, C nobody else's code imports A (tests may)
//
// Standard library packages may be objects of "never imports".
const layers = `
core/bytesize imports only nothing
core/keys imports only nothing
core/hlc imports only nothing
core/mutation imports only core/keys, core/hlc
core/stream imports only core/keys, core/hlc, core/mutation
core/export imports only core/keys, core/hlc, core/mutation, core/stream, core/engine/digest
core/wire imports only core/keys
core/rpc imports only core/keys, core/tcp, core/wire
core/client/... imports only core/keys, core/wire, core/rpc, core/client/...
core/engine/... imports only core/keys, core/hlc, core/mutation, core/engine/...
core/logstore imports only core/keys, core/engine/damage, core/engine/space
core/tcp imports only nothing
core/transport imports only core/keys, core/tcp, core/meta/metaapi
core/meta/metaapi imports only core/keys
core/placement imports only core/keys, core/meta/metaapi
core/checkpoint imports only core/keys, core/hlc
core/job imports only nothing
core/blob imports only core/pace
core/seal imports only nothing
core/pace imports only nothing
core/blob/local imports only core/blob
core/blob/hdfs imports only core/blob, core/blob/hdfs/sasl
core/blob/blobtest imports only core/blob
backup/manifest imports only core/engine/digest, core/seal
backup/store imports only backup/manifest, core/blob, core/pace
backup/rows imports only backup/manifest, backup/store, core/keys, core/mutation, core/pace, core/engine/...
backup/restore imports only backup/manifest, backup/store, backup/rows, backup/archive, core/blob, core/hlc, core/keys, core/engine/..., core/job, core/load, core/pace
backup/diff imports only backup/manifest, backup/store, backup/rows, core/mutation
backup/export imports only backup/manifest, backup/store, backup/rows, core/blob, core/keys
backup/archive imports only backup/manifest, backup/store, core/blob, core/engine, core/hlc, core/keys, core/load, core/mutation, core/stream
bulkload/intake imports only bulkload/set, core/blob, core/engine, core/hlc, core/job, core/keys, core/load, core/mutation
core/metagroup imports only core/keys, core/mutation, core/engine, core/replica, core/meta, core/meta/metaapi
core/sim imports only core/...
core/bench imports only core/client
core/load imports only core/keys, core/hlc, core/engine
core/replica/... imports only core/keys, core/hlc, core/mutation, core/stream, core/load, core/engine/..., core/logstore, core/transport, core/meta/metaapi, core/replica/...

core/... never imports cmd/..., duplication/..., backup/..., bulkload/...
core/meta/... never imports core/node/..., core/engine/..., core/logstore
core/node/... never imports core/meta, core/placement, core/logstore
core/client/... never imports github.com/spf13/viper, github.com/spf13/cobra
duplication/... never imports backup/..., bulkload/..., core/replica/..., core/node/..., core/meta
backup/... never imports duplication/..., bulkload/..., core/replica/..., core/node/..., core/meta
bulkload/... never imports duplication/..., backup/..., core/replica/..., core/node/..., core/meta
core/keys itself never imports os, net, net/http
core/hlc itself never imports os, net, net/http
core/mutation itself never imports os, net, net/http
core/placement itself never imports os, net, net/http, sync

github.com/cockroachdb/pebble/... is imported only by core/engine/..., core/logstore, core/sim
go.etcd.io/raft/v3/... is imported only by core/replica/..., core/logstore, core/transport
github.com/segmentio/kafka-go/... is imported only by duplication/kafka/..., deploy/dev/services, test/compat
github.com/twmb/franz-go/... is imported only by duplication/kafka/embedded
github.com/colinmarc/hdfs/... is imported only by core/blob/hdfs
go.etcd.io/gofail/... is imported only by test/torture
github.com/jcmturner/... is imported only by core/blob/hdfs/..., internal/security/kerberos, duplication/kafka
github.com/parquet-go/... is imported only by backup/export, bulkload/rowfile
github.com/tink-crypto/... is imported only by backup/store
github.com/tidwall/redcon is imported only by internal/gateway
github.com/golang/geo/... is imported only by core/client/geo
github.com/redis/go-redis/... is imported only by test/compare
github.com/chromedp/... is imported only by nothing
github.com/spf13/cobra is imported only by cmd/...
github.com/spf13/viper is imported only by cmd/...
duplication/kafka/embedded is imported only by cmd/..., test/...
deploy/... is imported only by deploy/..., test/...
test/... is imported only by test/...
internal/security/access imports only nothing
internal/security/pki imports only nothing
internal/security/kerberos imports only core/wire
internal/security/audit imports only nothing
internal/server/console imports only nothing
internal/protection is imported only by internal/server
internal/gateway imports only core/client/..., core/keys, core/wire, internal/security/access
internal/text/timetext imports only nothing
internal/text/yamltext imports only internal/text/timetext
internal/linker/changefeed is imported only by internal/server
internal/retry imports only nothing
internal/testenv/harness is imported only by test/..., test/compare
github.com/cenkalti/backoff/... is imported only by internal/retry

cmd/internal/cli/app itself never imports cmd/internal/cli/...
cmd/internal/cli/archive is imported only by cmd/internal/cli
cmd/internal/cli/backup is imported only by cmd/internal/cli, cmd/internal/cli/demo
cmd/internal/cli/bench is imported only by cmd/internal/cli
cmd/internal/cli/bulkload is imported only by cmd/internal/cli, cmd/internal/cli/demo
cmd/internal/cli/cluster is imported only by cmd/internal/cli
cmd/internal/cli/debug is imported only by cmd/internal/cli
cmd/internal/cli/demo is imported only by cmd/internal/cli
cmd/internal/cli/job is imported only by cmd/internal/cli
cmd/internal/cli/kv is imported only by cmd/internal/cli
cmd/internal/cli/link is imported only by cmd/internal/cli, cmd/internal/cli/demo
cmd/internal/cli/redis is imported only by cmd/internal/cli
cmd/internal/cli/restore is imported only by cmd/internal/cli
cmd/internal/cli/security is imported only by cmd/internal/cli
cmd/internal/cli/server is imported only by cmd/internal/cli
cmd/internal/cli/table is imported only by cmd/internal/cli
cmd/internal/cli/clitest is imported only by nothing
internal/testenv/jobtest is imported only by nothing
`

func TestLayers(t *testing.T) {
	packages, err := readPackages(".")
	if err != nil {
		t.Fatal(err)
	}
	if len(packages) < 5 {
		t.Fatalf("found %d packages: is this the root of the module?", len(packages))
	}
	rules, err := parseRules(layers)
	if err != nil {
		t.Fatal(err)
	}
	for _, violation := range check(rules, packages) {
		t.Error(violation)
	}
}

// TestLayersArePublished holds the page that readers see to the table that is enforced.
func TestLayersArePublished(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("docs", "architecture.md"))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(page), "```"+layers+"```") {
		t.Errorf("docs/architecture.md does not show these rows:\n%s", layers)
	}
}

// The checker itself: each kind of row is broken once by a planted import, and must be quoted.
func TestPlantedViolations(t *testing.T) {
	const rows = `
core/a imports only core/b
core/... never imports feature/..., net
core/d itself never imports os
example.com/lib/... is imported only by core/b, core/c/...
`
	rules, err := parseRules(rows)
	if err != nil {
		t.Fatal(err)
	}
	for name, row := range map[string]struct {
		file, imports string
		want          string // the row that is quoted, "" for none
	}{
		"allowed":                     {"core/a/a.go", module + "/core/b", ""},
		"not in the list":             {"core/a/a.go", module + "/core/d", "core/a imports only core/b"},
		"list is for own code only":   {"core/a/a_test.go", module + "/core/d", ""},
		"standard library in list":    {"core/a/a.go", "os", ""},
		"below the subject":           {"core/a/deep/a.go", module + "/core/d", ""},
		"never, exactly":              {"core/d/d.go", "net", "core/... never imports feature/..., net"},
		"never, another package":      {"core/d/d.go", "net/url", ""},
		"never, below":                {"core/d/d.go", module + "/feature/x/y", "core/... never imports feature/..., net"},
		"never, test":                 {"core/d/d_test.go", module + "/feature", "core/... never imports feature/..., net"},
		"never, outside test":         {"core/d/x_test.go", module + "/feature", "core/... never imports feature/..., net"},
		"itself never":                {"core/d/d.go", "os", "core/d itself never imports os"},
		"itself never, test":          {"core/d/d_test.go", "os", ""},
		"holder":                      {"core/b/b.go", "example.com/lib/sub", ""},
		"holder below":                {"core/c/deep/c.go", "example.com/lib", ""},
		"not a holder":                {"cmd/x/x.go", "example.com/lib", "example.com/lib/... is imported only by core/b, core/c/..."},
		"test of no holder":           {"cmd/x/x_test.go", "example.com/lib", ""},
		"name that only starts alike": {"cmd/x/x.go", "example.com/library", ""},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			plant(t, root, row.file, row.imports)
			packages, err := readPackages(root)
			if err != nil {
				t.Fatal(err)
			}
			found := strings.Join(check(rules, packages), "\n")
			if row.want == "" && found != "" {
				t.Errorf("unexpected violation: %s", found)
			}
			imported := strings.TrimPrefix(row.imports, module+"/")
			if row.want != "" && (!strings.Contains(found, row.want) || !strings.Contains(found, imported)) {
				t.Errorf("got %q, want the row %q and the import %s", found, row.want, imported)
			}
		})
	}
}

func TestUnreadableRows(t *testing.T) {
	for _, row := range []string{"core/a", "core/a likes core/b", "core/a imports only"} {
		if _, err := parseRules(row); err == nil {
			t.Errorf("row %q was accepted", row)
		}
	}
}

func plant(t *testing.T, root, file, imports string) {
	t.Helper()
	name := "p"
	if filepath.Base(file) == "x_test.go" {
		name = "p_test"
	}
	path := filepath.Join(root, file)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	source := fmt.Sprintf("package %s\n\nimport _ %q\n", name, imports)
	if err := os.WriteFile(path, []byte(source), 0o644); err != nil {
		t.Fatal(err)
	}
}

// pkg is one directory with Go files. Paths of this module are relative to it: core/keys.
type pkg struct {
	path  string
	code  []string // what its own code imports
	tests []string // what its tests import
}

// readPackages finds every package below root that the default build tags select.
func readPackages(root string) ([]pkg, error) {
	var packages []pkg
	err := filepath.WalkDir(root, func(dir string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		if name := entry.Name(); dir != root && (name == "testdata" || strings.HasPrefix(name, ".")) {
			return filepath.SkipDir
		}
		p, ok, err := readPackage(root, dir)
		if ok {
			packages = append(packages, p)
		}
		return err
	})
	return packages, err
}

func readPackage(root, dir string) (pkg, bool, error) {
	found, err := build.ImportDir(dir, 0)
	var none *build.NoGoError
	if errors.As(err, &none) && len(found.TestGoFiles)+len(found.XTestGoFiles) == 0 {
		return pkg{}, false, nil
	}
	if err != nil && !errors.As(err, &none) {
		return pkg{}, false, fmt.Errorf("read package in %s: %w", dir, err)
	}
	path, err := filepath.Rel(root, dir)
	if err != nil {
		return pkg{}, false, err
	}
	return pkg{
		path:  filepath.ToSlash(path),
		code:  inModule(found.Imports),
		tests: inModule(append(found.TestImports, found.XTestImports...)),
	}, true, nil
}

// inModule shortens import paths of this module to the form that rows use.
func inModule(imports []string) []string {
	short := make([]string, len(imports))
	for i, path := range imports {
		short[i] = strings.TrimPrefix(path, module+"/")
	}
	return short
}

// rule is one row. violated says which of a package's imports break it.
type rule struct {
	row      string
	violated func(p pkg) []string
}

func parseRules(table string) ([]rule, error) {
	var rules []rule
	for _, row := range strings.Split(table, "\n") {
		if row = strings.TrimSpace(row); row == "" {
			continue
		}
		violated, err := parseRule(row)
		if err != nil {
			return nil, err
		}
		rules = append(rules, rule{row: row, violated: violated})
	}
	return rules, nil
}

// verbs are tried in this order: one may contain another.
var verbs = []struct {
	text string
	rule func(subject string, objects []string) func(pkg) []string
}{
	{" imports only ", importsOnly},
	{" itself never imports ", itselfNeverImports},
	{" never imports ", neverImports},
	{" is imported only by ", importedOnlyBy},
}

func parseRule(row string) (func(pkg) []string, error) {
	for _, verb := range verbs {
		if subject, objects, ok := strings.Cut(row, verb.text); ok {
			return verb.rule(subject, strings.Split(objects, ", ")), nil
		}
	}
	return nil, fmt.Errorf("row %q has no verb that is known", row)
}

func importsOnly(subject string, objects []string) func(pkg) []string {
	return func(p pkg) []string {
		if !matches(subject, p.path) {
			return nil
		}
		return slices.DeleteFunc(slices.Clone(p.code), func(path string) bool {
			return !isOurs(path) || path == "internal/retry" || matchesAny(objects, path)
		})
	}
}

func neverImports(subject string, objects []string) func(pkg) []string {
	return func(p pkg) []string {
		if !matches(subject, p.path) {
			return nil
		}
		return slices.DeleteFunc(slices.Concat(p.code, p.tests), func(path string) bool {
			return !matchesAny(objects, path)
		})
	}
}

func itselfNeverImports(subject string, objects []string) func(pkg) []string {
	never := neverImports(subject, objects)
	return func(p pkg) []string {
		p.tests = nil
		return never(p)
	}
}

func importedOnlyBy(subject string, objects []string) func(pkg) []string {
	return func(p pkg) []string {
		if matchesAny(objects, p.path) {
			return nil
		}
		return slices.DeleteFunc(slices.Clone(p.code), func(path string) bool { return !matches(subject, path) })
	}
}

// isOurs says whether a path belongs to this module: what readPackages shortened has one of its top directories in front.
func isOurs(path string) bool {
	top, _, _ := strings.Cut(path, "/")
	return slices.Contains([]string{"core", "cmd", "duplication", "backup", "bulkload", "deploy", "internal", "spark", "test"}, top)
}

func matchesAny(patterns []string, path string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, path) })
}

func matches(pattern, path string) bool {
	if below, ok := strings.CutSuffix(pattern, "/..."); ok {
		return path == below || strings.HasPrefix(path, below+"/")
	}
	return path == pattern
}

// check returns one line per broken row and package, with the row in its own words.
func check(rules []rule, packages []pkg) []string {
	var violations []string
	for _, r := range rules {
		for _, p := range packages {
			if found := r.violated(p); len(found) > 0 {
				violations = append(violations, fmt.Sprintf("%s imports %s: %q", p.path, strings.Join(found, ", "), r.row))
			}
		}
	}
	return violations
}
