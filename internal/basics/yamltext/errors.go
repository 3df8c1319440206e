package yamltext

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/token"
)

// Error is a problem at one place of a YAML file.
type Error struct {
	Line, Column int    // from 1
	Key          string // links[2].linger; for a syntax error, the last key before it or ""
	Problem      string
}

func (e *Error) Error() string {
	if e.Key == "" {
		return fmt.Sprintf("%d:%d: %s", e.Line, e.Column, e.Problem)
	}
	return fmt.Sprintf("%d:%d: %s: %s", e.Line, e.Column, e.Key, e.Problem)
}

func errorAt(t *token.Token, key, problem string) *Error {
	return &Error{Line: t.Position.Line, Column: t.Position.Column, Key: key, Problem: problem}
}

// syntaxError converts an error of the YAML parser to an *Error, if it has a position.
func syntaxError(err error) error {
	var at yaml.Error
	if !errors.As(err, &at) || at.GetToken() == nil {
		return err
	}
	t := at.GetToken()
	if lines := strings.Split(strings.TrimSpace(t.Origin), "\n"); isKey(t) && len(lines) > 1 {
		// The parser took a key that is indented too far for the rest of the value before it.
		last := lines[len(lines)-1]
		key := strings.TrimSpace(last)
		return &Error{
			Line: t.Position.Line + len(lines) - 1, Column: strings.Index(last, key) + 1, Key: key,
			Problem: "the key is indented further than the one before it: align the two",
		}
	}
	if isKey(t) && strings.Contains(at.GetMessage(), strconv.Quote(t.Value)) {
		return errorAt(t, "", at.GetMessage())
	}
	if isKey(t) {
		return errorAt(t, t.Value, at.GetMessage())
	}
	return errorAt(t, keyBefore(t), at.GetMessage())
}

// keyBefore returns the last key that precedes t in its file, or "".
func keyBefore(t *token.Token) string {
	for t = t.Prev; t != nil; t = t.Prev {
		if isKey(t) {
			return t.Value
		}
	}
	return ""
}

func isKey(t *token.Token) bool {
	return t.Type == token.StringType && t.Next != nil && t.Next.Type == token.MappingValueType && !joined(t.Next)
}

// joined reports whether a colon has plain text on both sides and no space after it, as in host:34601.
func joined(colon *token.Token) bool {
	plain := func(t *token.Token) bool { return t != nil && t.Indicator == token.NotIndicator }
	return plain(colon.Prev) && plain(colon.Next) && strings.IndexFunc(colon.Next.Origin, unicode.IsSpace) != 0 &&
		colon.Next.Type != token.ImplicitNullType
}
