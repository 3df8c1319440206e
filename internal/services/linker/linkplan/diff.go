package linkplan

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/basics/pki"
)

// Differences lists the fields in which the JSON of two values differs: "name: before -> after", in the order of their names.
func Differences(before, after any) (list []string) {
	a, b := flat(before), flat(after)
	names := maps.Clone(a)
	maps.Copy(names, b)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if a[name] != b[name] {
			list = append(list, fmt.Sprintf("%s: %s -> %s", name, shown(a, name), shown(b, name)))
		}
	}
	return list
}

func shown(fields map[string]string, name string) string {
	if v, ok := fields[name]; ok {
		return v
	}
	return "(none)"
}

// flat is the JSON of a value as paths of names and what they hold.
func flat(v any) map[string]string {
	out := map[string]string{}
	raw, err := json.Marshal(v)
	if err != nil {
		return out
	}
	var tree any
	if json.Unmarshal(raw, &tree) == nil {
		walk(out, nil, tree)
	}
	return out
}

func walk(out map[string]string, path []string, v any) {
	if m, ok := v.(map[string]any); ok {
		for name, field := range m {
			walk(out, append(slices.Clone(path), name), field)
		}
		return
	}
	if v == nil {
		return
	}
	if text, is := v.(string); is && strings.HasPrefix(text, "-----BEGIN") {
		if cas, err := pki.ParseCAs("", text); err == nil {
			v = cas.String()
		}
	}
	text, _ := json.Marshal(v) // it came from JSON
	out[strings.Join(path, ".")] = strings.Trim(string(text), `"`)
}
