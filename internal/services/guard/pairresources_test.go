package guard

import (
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestPairNamesWhatItsLinksWillOpen(t *testing.T) {
	var r resources
	r.addPair(&admin.PairPart{Site: "a", Remote: "b", BackupTo: "file:///backups", Config: []byte(`{"file": {
"clusters": [{"name": "a", "id": 1, "meta": ["a:1"], "token": {"file": "/used-by-b"}}, {"name": "b", "id": 2, "meta": ["b:1"], "token": {"file": "/b"}}],
"kafka": [{"name": "k", "brokers": ["k:1"], "tls": {"ca_file": "/k"}}], "witnesses": [{"name": "w", "address": "w:1", "tls": {"ca_file": "/w"}}],
"pairs": [{"name": "p", "from": "a", "to": "b", "kafka": "k", "witness": "w"}]}}`)})
	if got := slices.Compact(slices.Sorted(slices.Values(append(r.files, r.destinations...)))); !slices.Equal(got, []string{"", "/b", "/k", "/w", "file:///backups"}) {
		t.Errorf("got %q", got)
	}
}
