package manual_test

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// productionPath are the pages that take a new operator to production, in their order.
var productionPath = []string{
	"docs/getting-started.md", "docs/how-it-works.md", "docs/guides/deploy.md", "docs/guides/clients.md",
	"docs/guides/backup.md", "docs/guides/site-failover.md", "docs/guides/monitoring.md", "docs/runbooks/upgrade.md",
}

const (
	maxPathPages   = 8
	maxPathWords   = 12_000
	maxManualWords = 55_000
	maxConcepts    = 29
	maxHighlights  = 10 // lines at the top of a release in the changelog
)

var (
	forContributors = regexp.MustCompile(`^docs/(contributors|architecture|testing|guarantees)\.md$|^docs/(formats|design)/`)
	// Tests compare each of these with what its generator writes.
	generated = regexp.MustCompile(`^docs/reference/(cli|config|envs|metrics|limits|links-file|findings)\.md$|^docs/benchmarks`)
)

// handWritten returns the pages that are written by hand for users.
func handWritten(t *testing.T) map[string]string {
	all := files(t, `^(README|docs/.*)\.md$`)
	maps.DeleteFunc(all, func(page, _ string) bool { return forContributors.MatchString(page) || generated.MatchString(page) })
	return all
}

// words counts as wc -w does, so commands, output and the bars of tables count too.
func words(text string) int { return len(strings.Fields(text)) }

func TestLengthOfTheManual(t *testing.T) {
	onPath, inAll := 0, 0
	for page, text := range handWritten(t) {
		inAll += words(text)
		if slices.Contains(productionPath, page) {
			onPath += words(text)
		}
	}
	t.Logf("%d words on the path, %d in all", onPath, inAll)
	if len(productionPath) > maxPathPages || onPath > maxPathWords {
		t.Errorf("the path has %d pages and %d words, want at most %d and %d", len(productionPath), onPath, maxPathPages, maxPathWords)
	}
	if inAll > maxManualWords {
		t.Errorf("users have %d hand-written words, want at most %d: cut repetition, and do not shorten sentences", inAll, maxManualWords)
	}
}

func TestEachPageOfThePathLeadsToTheNext(t *testing.T) {
	for i, page := range productionPath[:len(productionPath)-1] {
		_, next, _ := strings.Cut(read(t, page), "\nNext: ")
		if _, targets := brokenLinks(page, next); !slices.Equal(targets, productionPath[i+1:i+2]) {
			t.Errorf("%s leads to %q, want %s", page, targets, productionPath[i+1])
		}
	}
}

// section returns the text from a heading up to the next one of the second level.
func section(t *testing.T, page, heading string) string {
	_, text, found := strings.Cut(read(t, page), "\n## "+heading+"\n")
	if !found {
		t.Fatalf("%s has no section %q", page, heading)
	}
	text, _, _ = strings.Cut(text, "\n## ")
	return text
}

// termsOf returns the first column of a table in the glossary, without its heading.
func termsOf(t *testing.T, heading string) []string {
	return captures(`(?m)^\| ([^|]+) \|`, section(t, "docs/reference/glossary.md", heading))[1:]
}

// olderReleases is the section of the upgrade runbook that has all asides about releases. It concerns no new cluster.
const olderReleases = "Notes for older releases"

var codeOrTarget = regexp.MustCompile("`[^`]*`|\\]\\([^)]*\\)|<!--.*-->")

// sentences returns a page without its code, the targets of its links, and the notes for older releases.
func sentences(text string) string {
	text, _, _ = strings.Cut(text, "\n## "+olderReleases)
	return codeOrTarget.ReplaceAllString(fenced.ReplaceAllString(text, ""), "")
}

// termsIn returns those of the terms that a text uses.
func termsIn(text string, terms []string) (used []string) {
	text = strings.Join(strings.Fields(text), " ")
	for _, term := range strings.Split(strings.Join(terms, ", "), ", ") {
		if regexp.MustCompile(`(?i)\b` + regexp.QuoteMeta(term) + `s?\b`).MatchString(text) {
			used = append(used, term)
		}
	}
	return used
}

func TestThePathNeedsFewConcepts(t *testing.T) {
	concepts, further := termsOf(t, "Concepts"), termsOf(t, "Further terms")
	if len(concepts) > maxConcepts {
		t.Errorf("the glossary has %d concepts, want at most %d", len(concepts), maxConcepts)
	}
	introduced := strings.Join(captures(`\*\*([^*]+)\*\*`, read(t, "docs/how-it-works.md")), "; ")
	for _, concept := range concepts {
		if len(termsIn(introduced, []string{concept})) == 0 {
			t.Errorf("how-it-works.md does not introduce %q", concept)
		}
	}
	for _, page := range productionPath {
		if used := termsIn(sentences(read(t, page)), further); len(used) > 0 {
			t.Errorf("%s uses %q, which are not among the concepts", page, used)
		}
	}
	if used := termsIn(sentences("A strict\nfence, and `a resync`."), further); !slices.Equal(used, []string{"fence"}) {
		t.Errorf("one term was planted, and %q found", used)
	}
}

var releaseAside = regexp.MustCompile(`(?i)(^|[^.\d])0\.\d\.0\b|cluster\s+version\]?\s+\d|(older|earlier)\s+release`)

func TestOnlyTheUpgradeRunbookMentionsReleases(t *testing.T) {
	for page, text := range handWritten(t) {
		if found := releaseAside.FindString(sentences(text)); found != "" && page != "docs/runbooks/upgrade.md" {
			t.Errorf("%s mentions %q: move that to %q in runbooks/upgrade.md", page, found, olderReleases)
		}
	}
	for text, want := range map[string]bool{"up to 0.3.0": true, "[cluster\nversion](a.md) 3": true, "at 10.1.0.1": false} {
		if releaseAside.MatchString(sentences(text)) != want {
			t.Errorf("%q: want %t", text, want)
		}
	}
}

func TestEachReleaseOpensWithAFewLines(t *testing.T) {
	for _, release := range captures(`(?m)^## (.*)`, read(t, "CHANGELOG.md")) {
		opening, _, _ := strings.Cut(section(t, "CHANGELOG.md", release), "\n### ")
		if n := len(strings.Split(strings.TrimSpace(opening), "\n")); n > maxHighlights || words(opening) == 0 {
			t.Errorf("release %s opens with %d lines, want 1 to %d", release, n, maxHighlights)
		}
	}
}
