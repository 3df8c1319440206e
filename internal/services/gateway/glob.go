package gateway

import "bytes"

// maxPatternBytes bounds the time of a match, which is the product of both lengths.
const maxPatternBytes = 1024

// glob is a pattern of KEYS or SCAN. Unlike those of package path, it is about bytes, and never invalid.
type glob []byte

func newGlob(pattern []byte) (glob, error) {
	if len(pattern) > maxPatternBytes {
		return nil, errorf("the pattern is too long: the gateway accepts %d bytes", maxPatternBytes)
	}
	return pattern, nil
}

// prefix is what all matches begin with.
func (g glob) prefix() []byte {
	if i := bytes.IndexAny(g, `*?[\`); i >= 0 {
		return g[:i]
	}
	return g
}

func (g glob) matches(key []byte) bool {
	var starred bool
	var afterStar glob // and unstarred is the rest of the key that the last star has not taken
	var unstarred []byte
	for len(key) > 0 {
		if len(g) > 0 && g[0] == '*' {
			g = g[1:]
			starred = true
			afterStar = g
			unstarred = key
		} else if rest, ok := g.take(key[0]); ok {
			g, key = rest, key[1:]
		} else if starred {
			unstarred = unstarred[1:]
			g, key = afterStar, unstarred
		} else {
			return false
		}
	}
	return len(bytes.TrimLeft(g, "*")) == 0
}

// take matches one byte with the pattern's first item, which is no star.
func (g glob) take(c byte) (rest glob, ok bool) {
	switch {
	case len(g) == 0:
		return nil, false
	case g[0] == '[':
		return g[1:].takeClass(c)
	case g[0] == '\\' && len(g) > 1:
		return g[2:], g[1] == c
	}
	return g[1:], g[0] == '?' || g[0] == c
}

func (g glob) takeClass(c byte) (rest glob, ok bool) {
	g, negated := bytes.CutPrefix(g, []byte("^"))
	for len(g) > 0 {
		switch {
		case g[0] == '\\' && len(g) > 1:
			g, ok = g[2:], ok || g[1] == c
		case g[0] == ']':
			return g[1:], ok != negated
		case len(g) > 2 && g[1] == '-':
			g, ok = g[3:], ok || min(g[0], g[2]) <= c && c <= max(g[0], g[2])
		default:
			g, ok = g[1:], ok || g[0] == c
		}
	}
	return nil, ok != negated
}
