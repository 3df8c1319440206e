package config

import (
	"fmt"
	"strconv"
	"strings"
)

// Marshal writes the keys of cfg that differ from defaults as a configuration file.
func Marshal(cfg, defaults any) []byte {
	var text strings.Builder
	var open []string // the sections of the last key
	unset := Fields(defaults)
	for i, f := range Fields(cfg) {
		if f.Value() == unset[i].Value() {
			continue
		}
		path := strings.Split(f.Key, ".")
		for depth, name := range path[:len(path)-1] {
			if depth >= len(open) || open[depth] != name {
				open = append(open[:depth], name)
				fmt.Fprintf(&text, "%*s%s:\n", 2*depth, "", name)
			}
		}
		open = open[:len(path)-1]
		fmt.Fprintf(&text, "%*s%s:%s\n", 2*len(open), "", path[len(open)], f.yaml())
	}
	return []byte(text.String())
}

// yaml is what follows the colon after the key.
func (f Field) yaml() string {
	var items []string
	switch v := f.value.Interface().(type) {
	case string:
		return " " + strconv.Quote(v)
	case []string:
		for _, item := range v {
			items = append(items, strconv.Quote(item))
		}
		return " [" + strings.Join(items, ", ") + "]"
	case []Member:
		for _, m := range v {
			items = append(items, fmt.Sprintf("\n    - {id: %d, client: %q, peer: %q}", m.ID, m.Client, m.Peer))
		}
		return strings.Join(items, "")
	}
	return " " + f.Value()
}
