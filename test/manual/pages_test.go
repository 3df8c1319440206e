// Package manual_test checks the documentation against the product: it runs the documented commands
// and resolves what the pages refer to. docs/testing.md describes the annotations that pages use.
// The commands that are not run are parsed by TestCommandsInTheManual in cmd/internal/cli.
//
//suite:norace
package manual_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

const root = "../.."

// files returns the text of the repository's files whose slash-separated path matches a pattern.
func files(t *testing.T, pattern string) map[string]string {
	t.Helper()
	match, tree, found := regexp.MustCompile(pattern), os.DirFS(root), map[string]string{}
	err := fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (d.Name()[0] == '.' || d.Name() == "target"):
			return fs.SkipDir
		case !d.IsDir() && match.MatchString(name):
			text, err := fs.ReadFile(tree, name)
			found[name] = string(text)
			return err
		}
		return nil
	})
	if err != nil || len(found) == 0 {
		t.Fatalf("found %d files that match %s: %v", len(found), pattern, err)
	}
	return found
}

func pages(t *testing.T) map[string]string {
	return files(t, `^(README|CHANGELOG|CONTRIBUTING|SECURITY|docs/.*)\.md$`)
}

func read(t *testing.T, name string) string {
	t.Helper()
	return testenv.ReadFile(t, path.Join(root, name))
}

// captures returns the first non-empty group of each match.
func captures(pattern, text string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		if i := slices.IndexFunc(m[1:], func(s string) bool { return s != "" }); i >= 0 {
			found = append(found, m[1+i])
		}
	}
	return found
}

var (
	fenced      = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	notInAnchor = regexp.MustCompile(`[^\pL\pN_ -]`)
)

// anchors returns the anchors that GitHub gives to the headings of a page.
func anchors(text string) (found []string) {
	for _, heading := range captures(`(?m)^#+ (.*)`, fenced.ReplaceAllString(text, "")) {
		found = append(found, strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading), ""), " ", "-"))
	}
	return found
}

// brokenLinks returns the links of a page to a missing file or heading, and the files that it links to.
func brokenLinks(page, text string) (broken, targets []string) {
	for _, link := range captures(`\]\(([^)\s]+)\)`, fenced.ReplaceAllString(text, "")) {
		if strings.Contains(link, "://") {
			continue
		}
		file, anchor, _ := strings.Cut(link, "#")
		target := page
		if file != "" {
			target = path.Join(path.Dir(page), file)
		}
		_, err := os.Stat(path.Join(root, target))
		content, _ := os.ReadFile(path.Join(root, target)) // a directory has no anchors
		if err != nil || anchor != "" && !slices.Contains(anchors(string(content)), anchor) {
			broken = append(broken, link)
		}
		targets = append(targets, target)
	}
	return broken, targets
}

func TestLinks(t *testing.T) {
	for page, text := range files(t, `\.md$`) {
		if broken, _ := brokenLinks(page, text); len(broken) > 0 {
			t.Errorf("%s has broken links: %q", page, broken)
		}
	}
	const planted = "[a](testing.md#drill) [b](testing.md#absent) [c](absent.md)"
	if broken, _ := brokenLinks("docs/README.md", planted); !slices.Equal(broken, []string{"testing.md#absent", "absent.md"}) {
		t.Errorf("broken links in %q: %q", planted, broken)
	}
}

// pointers are pages of one sentence, which exist because a released message prints their path.
var pointers = []string{
	"docs/config.md", "docs/duplication.md", "docs/envs.md", "docs/operations.md", "docs/guides/duplication.md", "docs/guides/restore.md",
}

// printedPlaces are the pages and headings that the messages, help texts and alerts of some release name.
var printedPlaces = strings.Fields(`
	containers.md install.md formats/engine.md
	guides/backup.md guides/bulkload.md guides/change-feeds.md guides/console.md guides/deploy.md guides/http.md
	guides/migrate.md guides/redis.md guides/site-failover.md guides/tables.md#compare-replicas guides/three-sites.md
	reference/backups.md#pacing reference/config.md reference/envs.md reference/failures.md#a-damaged-raft-log
	reference/links-file.md#pairs reference/links.md#states reference/openapi.yaml
	runbooks/README.md runbooks/bad-write.md runbooks/damage.md runbooks/node-replacement.md runbooks/quorum-lost.md
	runbooks/site-lost.md runbooks/upgrade.md
	security.md#link-secured-clusters security.md#pair-secured-clusters security.md#rotate-credentials security.md#secure-a-running-cluster`)

func TestPrintedPathsLeadToAPage(t *testing.T) {
	if broken, _ := brokenLinks("docs/README.md", "]("+strings.Join(printedPlaces, ") ](")+")"); len(broken) > 0 {
		t.Errorf("released messages name %q", broken)
	}
	for _, page := range pointers {
		if _, targets := brokenLinks(page, read(t, page)); len(targets) == 0 {
			t.Errorf("%s leads nowhere", page)
		}
	}
	for name, text := range files(t, `\.(go|java|js|yaml|txt|service)$`) {
		for _, page := range captures(`\b(docs/[\w/-]+\.md)\b`, text) {
			if _, err := os.Stat(path.Join(root, page)); err != nil && !strings.HasSuffix(name, "_test.go") {
				t.Errorf("%s names %s, which does not exist", name, page)
			}
		}
	}
}

func TestEveryPageIsInAnIndex(t *testing.T) {
	var listed []string
	for _, index := range []string{"docs/README.md", "docs/contributors.md", "docs/formats/README.md"} {
		_, targets := brokenLinks(index, read(t, index))
		listed = append(listed, targets...)
	}
	for page := range files(t, `^docs/.*\.md$`) {
		if page != "docs/README.md" && !slices.Contains(listed, page) && !slices.Contains(pointers, page) {
			t.Errorf("%s is in no index", page)
		}
	}
}

func TestMakeTargets(t *testing.T) {
	targets := captures(`(?m)^([a-z-]+):`, read(t, "Makefile"))
	for page, text := range pages(t) {
		code := strings.Join(fenced.FindAllString(text, -1), "\n")
		for _, target := range slices.Concat(captures("(?m)^ *make ([a-z-]+)", code), captures("`make ([a-z-]+)", text)) {
			if !slices.Contains(targets, target) {
				t.Errorf("%s: make %s is no target", page, target)
			}
		}
	}
}

// defaults returns every configuration key with its default, from the generated reference.
func defaults(t *testing.T) map[string]string {
	keys := map[string]string{}
	row := regexp.MustCompile("(?m)^\\| `([a-z_.]+)` \\|[^|]*\\|([^|]*)\\|")
	for _, m := range row.FindAllStringSubmatch(read(t, "docs/reference/config.md"), -1) {
		keys[m[1]] = strings.Trim(m[2], " `")
	}
	if len(keys) < 50 {
		t.Fatalf("found only %d keys in config.md", len(keys))
	}
	return keys
}

// A code span that starts with the name of a configuration section is a key, or that section and a star.
func TestConfigurationKeys(t *testing.T) {
	keys, sections := defaults(t), map[string]bool{}
	for key := range keys {
		section, _, _ := strings.Cut(key, ".")
		sections[section] = true
	}
	for page, text := range pages(t) {
		for _, key := range captures("`([a-z]+\\.[a-z_]+)(?:: [^`]*)?`", text) {
			section, name, _ := strings.Cut(key, ".")
			if _, ok := keys[key]; !ok && sections[section] && !slices.Contains([]string{"md", "go", "json", "yaml", "crt"}, name) {
				t.Errorf("%s: %s is no configuration key", page, key)
			}
		}
	}
}

func TestMetricsAlertsAndTestsExist(t *testing.T) {
	var tests []string
	for _, text := range files(t, `_test\.go$`) {
		tests = append(tests, captures(`(?m)^func (Test\w+)`, text)...)
	}
	var classes []string
	for _, text := range files(t, `/Pegasus\w+\.java$`) {
		classes = append(classes, captures(`class (Pegasus\w+)`, text)...)
	}
	for mention, known := range map[string][]string{
		"`(pegasus_\\w+)[`{]":  captures(`(pegasus_\w+)`, read(t, "docs/reference/metrics.md")),
		"`(Pegasus[A-Z]\\w+)`": append(captures(`alert: (\w+)`, read(t, "deploy/prometheus/rules.yaml")), classes...),
		"`(Test[A-Z]\\w+)`":    tests,
	} {
		for page, text := range pages(t) {
			for _, name := range captures(mention, text) {
				if !slices.Contains(known, name) {
					t.Errorf("%s: %s does not exist", page, name)
				}
			}
		}
	}
}
