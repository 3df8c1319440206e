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

func TestEveryPageIsInAnIndex(t *testing.T) {
	var listed []string
	for _, index := range []string{"docs/README.md", "docs/formats/README.md"} {
		_, targets := brokenLinks(index, read(t, index))
		listed = append(listed, targets...)
	}
	for page := range files(t, `^docs/.*\.md$`) {
		if page != "docs/README.md" && !slices.Contains(listed, page) {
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
			if _, ok := keys[key]; !ok && sections[section] && !slices.Contains([]string{"md", "go", "json"}, name) {
				t.Errorf("%s: %s is no configuration key", page, key)
			}
		}
	}
}

func TestLimitsAreTheDefaults(t *testing.T) {
	keys := defaults(t)
	rows := regexp.MustCompile("\\|([^|]*)\\| `(limits\\.[a-z_]+)` \\|").FindAllStringSubmatch(read(t, "docs/reference/limits.md"), -1)
	for _, m := range rows {
		if limit := strings.NewReplacer(" ", "", ",", "").Replace(m[1]); limit != keys[m[2]] {
			t.Errorf("limits.md gives %s for %s, whose default is %q", limit, m[2], keys[m[2]])
		}
	}
	if len(rows) < 5 {
		t.Errorf("checked only %d limits", len(rows))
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
