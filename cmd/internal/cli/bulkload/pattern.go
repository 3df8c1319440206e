package bulkload

import (
	"path"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
)

// pattern is a glob, split at its slashes. An element is one of path.Match, or ** for any number
// of folders. A folder that matches includes everything below it, so the empty pattern matches all.
type pattern []string

func isPattern(text string) bool { return strings.ContainsAny(text, "*?[") }

// splitPattern separates a glob into the folder before its first wildcard, "" or ending in a slash,
// and the rest.
func splitPattern(glob string) (folder string, rest pattern, err error) {
	folder, _ = path.Split(glob[:strings.IndexAny(glob, "*?[")])
	rest = strings.FieldsFunc(glob[len(folder):], func(r rune) bool { return r == '/' })
	for _, element := range rest {
		if _, err := path.Match(element, ""); err != nil {
			return "", nil, app.Usagef("--input %s: no such file, and %q is not a valid pattern", glob, element)
		}
	}
	return folder, slices.CompactFunc(rest, func(a, b string) bool { return a == "**" && b == "**" }), nil
}

// match reports whether a path matches, and otherwise whether one further below it could.
func (p pattern) match(elements []string) (matched, further bool) {
	switch {
	case len(p) == 0:
		return true, false
	case len(elements) == 0:
		return false, true
	case p[0] == "**":
		if matched, _ = p[1:].match(elements); !matched {
			matched, _ = p.match(elements[1:])
		}
		return matched, !matched
	}
	if ok, _ := path.Match(p[0], elements[0]); !ok { // splitPattern has checked the syntax
		return false, false
	}
	return p[1:].match(elements[1:])
}
