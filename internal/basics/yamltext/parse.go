package yamltext

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"
	yaml "go.yaml.in/yaml/v4"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Parse reads YAML in UTF-8, or in UTF-16 with a byte order mark, and returns the documents that are
// not empty. Their trees have no anchors, aliases or merge keys. A problem with a position is an *Error.
//
// The parser is that of go.yaml.in/yaml, because goccy/go-yaml refuses or misreads valid text such as
// {meta: [host:1]}. The trees have goccy's types, which the released links.Size decodes from. Its
// parser still reads what only it accepts, such as {id:1}, so that existing files keep their meaning.
func Parse(data []byte) (*ast.File, error) {
	data, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	if err != nil {
		return nil, err
	}
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
	tokens := lexer.Tokenize(string(data))
	if err := checkCharacters(tokens, utf8.Valid(data)); err != nil {
		return nil, err
	}
	docs, err := parseStandard(bytes.ToValidUTF8(data, []byte("?"))) // replaces only in comments
	// The standard parser follows YAML 1.1 in taking these three characters for line breaks.
	if err != nil || slices.ContainsFunc(docs, lacksSpace) || bytes.ContainsAny(data, "\u0085\u2028\u2029") {
		if lenient, lenientErr := parseLenient(tokens); lenientErr == nil {
			docs = lenient
		} else if err != nil {
			return nil, clearerError(err, lenientErr, tokens)
		}
	}
	return resolve(docs, string(data))
}

var version12 = regexp.MustCompile(`(?m)^%YAML +1\.2`)

func parseStandard(data []byte) (docs []*yaml.Node, _ error) {
	data = version12.ReplaceAll(data, []byte("%YAML 1.1")) // the parser accepts only this directive
	for decoder := yaml.NewDecoder(bytes.NewReader(data)); ; {
		var doc yaml.Node
		if err := decoder.Decode(&doc); err == io.EOF {
			return docs, nil
		} else if err != nil {
			return nil, err
		}
		docs = append(docs, &doc)
	}
}

// lacksSpace finds an entry such as {id:1}, which by the standard is the key "id:1" without a value.
func lacksSpace(n *yaml.Node) bool {
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		if key := n.Content[i]; n.Style&yaml.FlowStyle != 0 && key.Style == 0 && strings.Contains(key.Value, ":") {
			return true
		}
	}
	return slices.ContainsFunc(n.Content, lacksSpace)
}

// clearerError chooses between the errors of the two parsers. The lenient one's is worded better, but
// can be about valid text, so the standard parser must confirm its place.
func clearerError(standard, lenient error, tokens token.Tokens) error {
	at, ok := errors.AsType[*yaml.LoadError](standard)
	if !ok || at.Mark.Line == 0 {
		return lenient
	}
	e := &Error{Line: at.Mark.Line, Column: max(at.Mark.Column, 1), Problem: at.Message}
	if at.ContextMsg != "" && at.ContextMark.Line > 0 {
		e.Problem += fmt.Sprintf(" %s that starts at %d:%d", at.ContextMsg, at.ContextMark.Line, at.ContextMark.Column)
	}
	inList, atEnd := false, true
	for _, t := range tokens {
		if p := t.Position; p.Line > e.Line || p.Line == e.Line && p.Column >= e.Column {
			atEnd = false
			break
		} else if isKey(t) {
			e.Key = t.Value
		} else if p.Line == e.Line && t.Type == token.SequenceStartType {
			inList = true
		}
	}
	if other, ok := errors.AsType[*Error](lenient); ok && (atEnd || other.Line == e.Line && !inList) {
		return other
	}
	return e
}

// missingComma matches plain text that has swallowed the next key, as in {prefix: a table: b}.
var missingComma = regexp.MustCompile(`\s\w+:\s`)

// isPlain reports whether a token is text without quotes, and not the content of a | or > block.
func isPlain(t *token.Token) bool {
	before := t.Prev
	if before != nil && before.Type == token.CommentType {
		before = before.Prev
	}
	return t.Type == token.StringType && (before == nil || before.Indicator != token.BlockScalarIndicator)
}

// parseLenient parses with goccy/go-yaml.
func parseLenient(tokens token.Tokens) (docs []*yaml.Node, _ error) {
	file, err := parser.Parse(tokens, 0)
	if err != nil {
		return nil, syntaxError(err)
	}
	for _, t := range tokens {
		if isPlain(t) && missingComma.MatchString(t.Value) {
			return nil, errorAt(t, keyBefore(t), "the value contains another key: add a comma before that key, or quote the value")
		}
	}
	for _, doc := range file.Docs {
		if doc.Body != nil && doc.Body.Type() != ast.DirectiveType {
			body := anchors{}.node(doc.Body)
			docs = append(docs, &yaml.Node{Line: body.Line, Content: []*yaml.Node{body}})
		}
	}
	return docs, nil
}

// anchors holds the anchored nodes seen so far, by name.
type anchors map[string]*yaml.Node

// node converts a tree of the lenient parser to that of the standard one.
func (a anchors) node(from ast.Node) *yaml.Node {
	if from == nil {
		return &yaml.Node{Kind: yaml.ScalarNode}
	}
	t := from.GetToken()
	n := &yaml.Node{Kind: yaml.ScalarNode, Line: t.Position.Line, Column: t.Position.Column}
	switch v := from.(type) {
	case *ast.AnchorNode:
		n = a.node(v.Value)
		a[v.Name.GetToken().Value] = n
	case *ast.AliasNode:
		n.Kind, n.Value = yaml.AliasNode, v.Value.GetToken().Value
		n.Alias = a[n.Value]
	case *ast.TagNode:
		n = a.node(v.Value)
		n.Tag, n.Style = t.Value, n.Style|yaml.TaggedStyle
	case *ast.MappingKeyNode:
		n = a.node(v.Value)
	case ast.MapNode:
		n.Kind = yaml.MappingNode
		for it := v.MapRange(); it.Next(); {
			n.Content = append(n.Content, a.node(it.Key()), a.node(it.Value()))
		}
	case *ast.SequenceNode:
		n.Kind = yaml.SequenceNode
		for _, item := range v.Values {
			converted := a.node(item)
			if colon := item.GetToken(); colon.Type == token.MappingValueType && v.IsFlowStyle && joined(colon) {
				converted = converted.Content[0] // host:34601, which was taken for a key and a value
				converted.Value += ":" + colon.Next.Value
			}
			n.Content = append(n.Content, converted)
		}
	case *ast.LiteralNode:
		n.Value, n.Style = v.Value.Value, yaml.LiteralStyle
	case *ast.StringNode:
		n.Value, n.Style = v.Value, yaml.DoubleQuotedStyle
	default:
		if t.Type != token.ImplicitNullType {
			n.Value = t.Value
		}
	}
	return n
}

// checkCharacters refuses bytes that are not UTF-8, which the lexer has replaced, and the no-break
// spaces that text pasted from a web page has in place of YAML's separators.
func checkCharacters(tokens token.Tokens, validUTF8 bool) error {
	for _, t := range tokens {
		switch {
		case !validUTF8 && t.Type != token.CommentType && strings.ContainsRune(t.Value, utf8.RuneError):
			return errorAt(t, keyBefore(t), "invalid UTF-8: save the file as UTF-8")
		case isPlain(t) && strayNoBreakSpace.MatchString(t.Value):
			return errorAt(t, keyBefore(t), "no-break space (U+00A0): replace it with an ordinary space, or quote the value")
		}
	}
	return nil
}

var strayNoBreakSpace = regexp.MustCompile(`(^-?|:)\x{a0}|\x{a0}$`)
