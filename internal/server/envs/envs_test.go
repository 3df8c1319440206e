package envs

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/core/meta"
)

var update = flag.Bool("update", false, "rewrite the generated page docs/reference/envs.md")

func TestDocsAreUpToDate(t *testing.T) {
	path := filepath.Join("..", "..", "..", "docs", "reference", "envs.md")
	if *update {
		if err := os.WriteFile(path, []byte(Docs()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(page) != Docs() {
		t.Errorf("%s differs from the rules: make docs", path)
	}
}

// What nodes act upon is described, and nothing else is.
func TestEffectsAreDescribed(t *testing.T) {
	described := map[string]bool{}
	for _, e := range meta.Envs(Rules()) {
		_, has := effects[e.Name]
		if has != (e.Effect == meta.Effective) {
			t.Errorf("%s is %s, described: %t", e.Name, e.Effect, has)
		}
		described[e.Name] = has
	}
	for name := range effects {
		if !described[name] {
			t.Errorf("%s is described, and no setting", name)
		}
	}
}
