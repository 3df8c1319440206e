package envs

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var update = flag.Bool("update", false, "rewrite the generated page docs/reference/envs.md")

// effects says what nodes make of the settings that they act upon.
var effects = map[string]string{
	"default_ttl":             "time to live, in seconds, of rows written without one; 0 = no expiry",
	"manual_compact.disabled": "refuses manual compactions and stops a running one; automatic ones continue",
	"manual_compact.max_concurrent_running_count": "replicas that a manual compaction works on at a time on each node; 0 = 1",
	"manual_compact.once.trigger_time":            "compacts the table once, at this Unix time in seconds or milliseconds; a time more than a day ago is ignored",
	"manual_compact.periodic.trigger_time":        "compacts the table daily at these times, such as 3:00,21:00, in the control plane's local time zone",
	"home_sites":                                  "the [sites](../guides/three-sites.md) that lead the table, the preferred one first; needs cluster version 4",
	"allow_site_majority":                         "lets repairs and drains give one site a majority of a partition's replicas; a restore drops it unless the table fits no other way; needs cluster version 4",
	"recovery_point_objective":                    "how old the table's newest copy may be before cluster protection reports it; needs cluster version 3",
	"replica.deny_client_request":                 "denies all requests, reads or writes; timeout leaves them unanswered, and reconfig makes clients refresh their routes",
	"replica.write_throttling":                    "writes per second for the whole table: delayed above the delay threshold, rejected as busy above the reject threshold",
	"replica.write_throttling_by_size":            "like replica.write_throttling, in bytes written per second",
	"replica.read_throttling":                     "like replica.write_throttling, in reads per second",
	"replica.read_throttling_by_size":             "like replica.write_throttling, in bytes read per second",
	"replica.backup_request_throttling":           "like replica.write_throttling, for backup requests (hedged reads sent to followers)",
	"replica.slow_query_threshold":                "requests slower than this many milliseconds are logged with the time of each stage; overrides log.slow_request",
	"replica.rocksdb_iteration_threshold_time_ms": "time limit of one range read, after which it returns a partial result; 0 = no limit",
	"replica_access_controller.allowed_users":     "users, separated by commas, who may read and write the table; if set, no other principal but an admin may. It needs security.mode: enforce",
	"replica.split.validate_partition_hash":       "scans skip rows that do not belong to their partition",
}

const docsHead = `# Table settings (envs)

<!-- Generated from the control plane's rules by "make docs". Do not edit. -->

Set an env with ` + "`pegasus table env set users default_ttl=3600`" + `. Names and values are those of
Apache Pegasus, so its tools and scripts keep working. Each env has one of three effects:

- **effective**: nodes apply it within seconds.
- **no effect**: it is stored and shown but changes nothing. The CLI warns when you set it.
- **refused**: it is rejected, because accepting it would imply a feature that does not exist.

Unknown names and invalid values are rejected too.

| env | value | effect | description |
|---|---|---|---|
`

// docs is the page that lists every setting, in Markdown.
func docs() string {
	var page strings.Builder
	page.WriteString(docsHead)
	for _, e := range meta.Envs(Rules()) {
		what := e.Note
		if e.Effect == meta.Effective {
			what = effects[e.Name]
		}
		limitation := "any text"
		if e.Limitation != "" {
			limitation = "`" + strings.ReplaceAll(e.Limitation, "|", `\|`) + "`"
		}
		fmt.Fprintf(&page, "| `%s` | %s | %s | %s |\n", e.Name, limitation, e.Effect, what)
	}
	return page.String()
}

func TestDocsAreUpToDate(t *testing.T) {
	path := filepath.Join("..", "..", "..", "docs", "reference", "envs.md")
	if *update {
		if err := os.WriteFile(path, []byte(docs()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	page := testenv.ReadFile(t, path)
	if page != docs() {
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
