package config

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/internal/basics/roster"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestLearnedAddressesYieldToTheFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "contexts.yaml")
	want := func(written, addr string) {
		t.Helper()
		testenv.Must(t, os.WriteFile(path, []byte("contexts: {east: {meta: ['"+written+"']}}"), 0o600))
		if all, err := ReadContexts(path); err != nil || !slices.Equal(all.Contexts["east"].Meta, []string{addr}) {
			t.Errorf("with %s in the file: %v, want %s: %v", written, all.Contexts, addr, err)
		}
	}
	testenv.Must(t, StoreFollowed(path, map[string]Followed{"east": {Written: []string{"a:1"}, Roster: roster.Roster{Addrs: []string{"b:1"}}}}))
	want("a:1", "b:1")
	want("c:1", "c:1")
	testenv.Must(t, os.WriteFile(path+followedSuffix, []byte("damaged"), 0o600))
	want("a:1", "a:1")
}
