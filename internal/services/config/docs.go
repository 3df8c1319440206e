package config

import (
	"fmt"
	"slices"
	"strings"
)

// docsHead explains what holds for all keys.
const docsHead = `# Configuration

<!-- Generated from the struct tags in internal/services/config by "make docs". Do not edit. -->

Each value comes from the first of these that sets it: a flag, the environment, the YAML file, the
default.

| source | example for node.data_dir |
|---|---|
| flag | --node.data_dir=/var/lib/pegasus |
| environment | PEGASUS_NODE_DATA_DIR=/var/lib/pegasus |
| file (--config, or the variable PEGASUS_CONFIG) | node: {data_dir: /var/lib/pegasus} |

- An unknown key in the file is an error. So is a variable that is within two characters of a key's,
  such as PEGASUS_NODE_DATADIR. A node also refuses an unknown variable that may be meant to protect
  it: one whose name mentions security, TLS, SSL, authentication, encryption or a backup key. Other
  variables that start with PEGASUS_ are ignored, with a warning if they resemble a key.
- In the path of a file or directory, a leading ~/ or a lone "~" is the home directory of the user who
  runs the process. The exception is a path that exists as written, in a folder that is named ~.
- A *size* is a number of bytes, or a number with KiB, MiB, GiB or TiB: 64MiB.
- A *duration* needs a unit: 250ms, 10s, 1h30m.
- A *list* is a YAML list in the file, and comma-separated in a variable or flag.
- *Members* are a list of {id: 1, client: "HOST:PORT", peer: "HOST:PORT"} in the file, and a
  comma-separated list of ID@CLIENT/PEER in a variable or flag.
- *Buckets* are a YAML list, also in a variable or flag: [{name: vault, profile: vault}].

"pegasus config print" shows each effective value and its source, "pegasus config explain KEY"
describes a key, and "pegasus config lint FILE" validates a file. Where auto and 0 mean the same,
their JSON and YAML output shows 0.
`

// TypicalKeys are those that a production cluster usually sets. The defaults of the others suit most clusters.
var TypicalKeys = []string{
	"cluster.name", "cluster.id", "node.id", "node.data_dir", "node.labels", "listen.meta", "listen.data", "listen.peer", "meta.members",
	"tls.cert_file", "tls.key_file", "tls.ca_file", "tls.client_ca_file", "security.mode", "security.admins", "security.storage_urls", "backup.key_file",
}

// Docs is the page that documents every key, in Markdown.
func Docs() string {
	var page strings.Builder
	page.WriteString(docsHead)
	writeRole(&page, "Server", "Keys of `pegasus server`. A typical cluster sets only these, which are marked below:\n`"+
		strings.Join(TypicalKeys, "`, `")+"`.", Fields(DefaultServer()))
	writeRole(&page, "Client", "Keys of the commands that connect to a cluster. The file is "+
		"`pegasus/client.yaml` in the user's configuration directory, or the one that PEGASUS_CLIENT_CONFIG names.", Fields(DefaultClient()))
	return page.String()
}

func writeRole(page *strings.Builder, title, intro string, fields []Field) {
	fmt.Fprintf(page, "\n## %s\n\n%s\n", title, intro)
	section := ""
	for _, f := range fields {
		if name, _, _ := strings.Cut(f.Key, "."); name != section {
			section = name
			fmt.Fprintf(page, "\n### %s\n\n| key | kind | default | allowed | description |\n|---|---|---|---|---|\n", section)
		}
		fmt.Fprintf(page, "| `%s` | %s | %s | %s | %s |\n", f.Key, f.Kind, docsDefault(f), f.Allowed, docsDesc(f))
	}
}

func docsDefault(f Field) string {
	switch {
	case f.Default != "":
		return "`" + f.DisplayValue() + "`"
	case f.Required:
		return "**must be set**"
	}
	return "none"
}

func docsDesc(f Field) string {
	desc := f.Desc
	if slices.Contains(TypicalKeys, f.Key) {
		desc = "**Typical.** " + desc
	}
	if f.Example != "" {
		desc += " Example: `" + f.Example + "`."
	}
	if f.Flag != f.Key {
		desc += " Flag: `" + strings.TrimSuffix("--"+f.Flag+", -"+f.Short, ", -") + "`."
	}
	return desc
}
