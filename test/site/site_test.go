//go:build release

// Package site_test builds the manual as a site, with make site, and uses it in Chromium.
package site_test

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

const root = "../.."

// build returns the site's directory, and what the build has printed. config is a mkdocs.yml.
func build(t *testing.T, config string) (dir, printed string, _ error) {
	testenv.Slow(t)
	dir = t.TempDir()
	out, err := exec.CommandContext(t.Context(), "make", "-C", root, "site", fmt.Sprintf("MKDOCS=-f %s -d %s", config, dir)).CombinedOutput()
	return dir, string(out), err
}

func mustBuild(t *testing.T, config string) string {
	dir, printed, err := build(t, config)
	if err != nil {
		t.Fatalf("%v:\n%s", err, printed)
	}
	return dir
}

func TestSite(t *testing.T) {
	dir := mustBuild(t, "mkdocs.yml")
	t.Run("files", func(t *testing.T) { testFiles(t, dir) })
	t.Run("browser", func(t *testing.T) { testInBrowser(t, dir) })
}

var remoteResource = regexp.MustCompile(`<(?:script|link|img|iframe)\b[^>]*(?:src|href)="?(?:https?:)?//|url\(["']?(?:https?:)?//`)

// testFiles also covers the pages that the browser does not open.
func testFiles(t *testing.T, dir string) {
	testenv.Must(t, filepath.WalkDir(dir, func(name string, _ fs.DirEntry, err error) error {
		switch filepath.Ext(name) {
		case ".go", ".md":
			t.Errorf("the site has %s, which tests of the tree would take for source", name)
		case ".html", ".css":
			if found := remoteResource.FindString(testenv.ReadFile(t, name)); found != "" {
				t.Errorf("%s loads something from the network: %s", name, found)
			}
		}
		return err
	}))
}

// smallManual makes a repository with the real configuration and one page, and returns its mkdocs.yml.
func smallManual(t *testing.T, page string) string {
	dir := t.TempDir()
	for _, name := range []string{"deploy", "internal"} {
		target, err := filepath.Abs(filepath.Join(root, name))
		testenv.Must(t, err)
		testenv.Must(t, os.Symlink(target, filepath.Join(dir, name)))
	}
	for name, text := range map[string]string{
		"mkdocs.yml":           testenv.ReadFile(t, root+"/mkdocs.yml"),
		"CHANGELOG.md":         "# Changes\n\n## 1.0.0\n\nSee the [page](docs/page.md#page).\n",
		"docs/README.md":       "# Manual\n\n## Pages\n\n[Page](page.md)\n",
		"docs/contributors.md": "# For contributors\n",
		"docs/page.md":         "# Page\n\n" + strings.ReplaceAll(page, "'", "`"),
	} {
		testenv.WriteFile(t, filepath.Join(dir, name), text)
	}
	return filepath.Join(dir, "mkdocs.yml")
}

func TestPlantedMistakesFailTheBuild(t *testing.T) {
	for page, complaint := range map[string]string{
		"[a](absent.md)":              "absent.md",
		"[a](README.md#absent)":       "#absent",
		"[a](#absent)":                "#absent",
		"[a](../CHANGELOG.md#absent)": "#absent",
		"[a](../deploy/absent)":       "../deploy/absent",
		"A list:\n- needs a space":    "docs/page.md renders differently",
	} {
		if _, printed, err := build(t, smallManual(t, page)); err == nil || !strings.Contains(printed, complaint) {
			t.Errorf("%q: the build ended with %v, want a complaint about %s:\n%s", page, err, complaint, printed)
		}
	}
}

func TestPagesRenderAsOnGitHub(t *testing.T) {
	dir := mustBuild(t, smallManual(t, `## 1. Set 'node.data_dir', A & B

## Twice

## Twice

1. Run it.

   <!-- test: an event -->
   '''sh
   pegasus status
     indented
   '''

   '''output
   all is well
   '''

2. Read on.
   - three spaces
     - two spaces

[Changes](../CHANGELOG.md#100), [a script](../deploy/dev/tools) and [a folder](../deploy/dev).
`))
	page := testenv.ReadFile(t, dir+"/page.html")
	_, page, _ = strings.Cut(page, "<article")
	page, _, _ = strings.Cut(page, "</article>")
	var blocks []string
	for _, tag := range regexp.MustCompile(`<(/?(?:ol|ul|li)|pre)\b`).FindAllStringSubmatch(page, -1) {
		blocks = append(blocks, tag[1])
	}
	if want := strings.Fields("ol li pre pre /li li ul li ul li /li /ul /li /ul /li /ol"); !slices.Equal(blocks, want) {
		t.Errorf("the page has the blocks %v, want %v", blocks, want)
	}
	for _, want := range []string{
		`id="1-set-nodedata_dir-a--b"`, `id="twice"`, `id="twice-1"`, `<pre class="output`, `>  </span>indented`,
		`href="repository/CHANGELOG.html#100"`, `href="repository/deploy/dev/tools.html"`, `href="repository/deploy/dev.html"`,
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %s:\n%s", want, page)
		}
	}
	if !strings.Contains(testenv.ReadFile(t, dir+"/repository/CHANGELOG.html"), `href="../page.html#page"`) {
		t.Error("the changelog does not link back to the manual")
	}
}
