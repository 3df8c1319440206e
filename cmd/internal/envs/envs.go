// Package envs joins what two parts of a node know of the settings of tables: the data server, how values are read; the control plane,
// which settings it takes, and with what effect. The control plane gets its rules from here, and the documentation its page.
package envs

import (
	"fmt"
	"io"
	"strings"

	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/node/env"
)

// Rules are the settings that the control plane may be asked to store.
func Rules() []meta.EnvRule {
	var rules []meta.EnvRule
	for _, k := range env.Keys() {
		rules = append(rules, meta.EnvRule{Name: k.Name, Type: k.Type, Limitation: k.Limitation, Sample: k.Sample, Check: k.Check})
	}
	return rules
}

// effects says what nodes make of the settings that they act upon.
var effects = map[string]string{
	"default_ttl":                                 "time to live, in seconds, of rows that are written without one; 0 = they live for ever",
	"replica.deny_client_request":                 "turns requests away: all, only reads or only writes; timeout leaves them without an answer, reconfig makes clients ask for the route again",
	"replica.write_throttling":                    "writes per second, over the whole table: above the first number they are delayed, above the second refused as busy",
	"replica.write_throttling_by_size":            "likewise, in bytes per second",
	"replica.read_throttling":                     "reads per second, likewise",
	"replica.read_throttling_by_size":             "bytes read per second, likewise",
	"replica.backup_request_throttling":           "reads per second that clients send to followers as well, likewise",
	"replica.slow_query_threshold":                "requests that take longer, in milliseconds, are logged with the time of each stage; it goes before log.slow_request",
	"replica.rocksdb_iteration_threshold_time_ms": "longest time that one read of a range may take before it answers with what it has; 0 = no limit",
	"replica.split.validate_partition_hash":       "scans leave out rows that do not belong to their partition",
}

const docsHead = `# Settings of tables

<!-- Made by a test in cmd/internal/envs from the rules of the control plane. Do not edit. -->

A table carries settings, its *envs*: ` + "`pegasus table env set users default_ttl=3600`" + `. Names and values are those of Apache Pegasus, so
that its tools and scripts go on working; what nodes here do with them is this:

- **effective**: nodes act upon it, within seconds.
- **no effect**: it is taken, stored and shown, and changes nothing: the reason stands beside it.
- **refused**: taking it would promise something that does not happen.

Any other name is refused, and so is a value that the rule does not allow.

| env | value | effect | what it does |
|---|---|---|---|
`

// Docs is the page that lists every setting, in Markdown.
func Docs() string {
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

// WarnNoEffect writes a warning for each of these envs that is stored but has no effect.
func WarnNoEffect(w io.Writer, set map[string]string) {
	for _, e := range meta.Envs(Rules()) {
		if _, ok := set[e.Name]; ok && e.Effect == meta.NoEffect {
			fmt.Fprintf(w, "pegasus: env %s has no effect (%s); it is stored for compatibility with Apache Pegasus\n",
				e.Name, e.Note)
		}
	}
}
