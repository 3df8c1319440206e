package gateway

import (
	"bytes"
	"encoding/hex"
	"strings"
)

const spaces = " \t\r\n\v\f"

// splitInline returns the words of an inline command, as Redis reads them. ok is false if a quote is
// not closed, or a word goes on after one.
func splitInline(line []byte) (words [][]byte, ok bool) {
	for line = bytes.TrimLeft(line, spaces); len(line) > 0; line = bytes.TrimLeft(line, spaces) {
		end := bytes.IndexAny(line, " \t\r\n\"'")
		if end < 0 {
			end = len(line)
		}
		word := line[:end:end]
		if line = line[end:]; len(line) > 0 && (line[0] == '"' || line[0] == '\'') {
			if word, line, ok = unquote(word, line); !ok {
				return nil, false
			}
		}
		words = append(words, word)
	}
	return words, true
}

// unquote appends the quoted text at the start of line to word.
func unquote(word, line []byte) (_, rest []byte, ok bool) {
	quote, line := line[0], line[1:]
	for len(line) > 0 {
		c, n := line[0], 1
		switch {
		case c == quote:
			return word, line[1:], len(line) == 1 || strings.IndexByte(spaces, line[1]) >= 0
		case c != '\\' || len(line) == 1:
		case quote == '"':
			c, n = unescape(line)
		case line[1] == quote: // the only escape between single quotes
			c, n = quote, 2
		}
		word, line = append(word, c), line[n:]
	}
	return nil, nil, false
}

// unescape returns the byte that a backslash begins, and its length in text.
func unescape(text []byte) (c byte, n int) {
	if len(text) >= 4 && text[1] == 'x' {
		if b, err := hex.DecodeString(string(text[2:4])); err == nil {
			return b[0], 4
		}
	}
	if i := strings.IndexByte("nrtba", text[1]); i >= 0 {
		return "\n\r\t\b\a"[i], 2
	}
	return text[1], 2
}
