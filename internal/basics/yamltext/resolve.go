package yamltext

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"
	yaml "go.yaml.in/yaml/v4"
)

// maxCopies bounds the values that aliases may add to a file, whose number can grow exponentially.
const maxCopies = 1 << 18

// resolver builds trees in which aliases and merge keys are replaced by copies of what they name.
type resolver struct {
	lines   []string
	copying map[*yaml.Node]bool // the anchors whose aliases are being replaced
	copies  int
	err     error // the first problem
}

func resolve(docs []*yaml.Node, text string) (*ast.File, error) {
	r, file := resolver{lines: strings.Split(text, "\n"), copying: map[*yaml.Node]bool{}}, &ast.File{}
	for _, doc := range docs {
		if body := r.node(doc.Content[0], ""); body.Type() != ast.NullType {
			file.Docs = append(file.Docs, ast.Document(tokenOf(doc), body))
		}
	}
	return file, r.err
}

// fail notes a problem, and returns a placeholder.
func (r *resolver) fail(t *token.Token, path, format string, args ...any) ast.Node {
	if r.err == nil {
		r.err = errorAt(t, path, fmt.Sprintf(format, args...))
	}
	return ast.Null(t)
}

func tokenOf(n *yaml.Node) *token.Token {
	return token.String(n.Value, strconv.Quote(n.Value), &token.Position{Line: n.Line, Column: n.Column})
}

// node converts the value at a path such as links[2].linger.
func (r *resolver) node(n *yaml.Node, path string) ast.Node {
	t := tokenOf(n)
	if len(r.copying) > 0 {
		r.copies++
	}
	switch n.Kind {
	case yaml.MappingNode:
		return r.mapping(n, path)
	case yaml.SequenceNode:
		list := ast.Sequence(t, true)
		for i, item := range n.Content {
			if n.Style&yaml.FlowStyle != 0 && r.endsInColon(item) {
				item = &yaml.Node{Kind: yaml.ScalarNode, Value: item.Content[0].Value + ":", Line: item.Line, Column: item.Column}
			}
			list.Values = append(list.Values, r.node(item, fmt.Sprintf("%s[%d]", path, i)))
		}
		return list
	case yaml.AliasNode:
		switch {
		case n.Alias == nil:
			return r.fail(t, path, "alias *%s has no anchor before it", n.Value)
		case r.copying[n.Alias]:
			return r.fail(t, path, "alias *%s is inside its own anchor: move it out", n.Value)
		case r.copies > maxCopies:
			return r.fail(t, path, "aliases repeat more than %d values: use fewer", maxCopies)
		}
		r.copying[n.Alias] = true
		defer delete(r.copying, n.Alias)
		copied := r.node(n.Alias, path)
		copied.GetToken().Position = t.Position
		return copied
	}
	if n.Style&yaml.TaggedStyle == 0 {
		return scalar(t, n.Style == 0)
	}
	if n.Tag == "!!str" {
		return ast.String(t)
	}
	tagged := ast.Tag(token.Tag(n.Tag, n.Tag, t.Position))
	tagged.Value = scalar(t, n.Style == yaml.TaggedStyle)
	return tagged
}

// endsInColon recognizes an item of [user:, order:]. It is text in YAML 1.1 and in existing files,
// although YAML 1.2 makes it a key without a value.
func (r *resolver) endsInColon(item *yaml.Node) bool {
	if item.Kind != yaml.MappingNode || len(item.Content) != 2 || item.Line > len(r.lines) {
		return false
	}
	key := item.Content[0]
	if key.Column != item.Column { // in braces
		return false
	}
	line := []rune(r.lines[item.Line-1])
	rest := string(line[min(item.Column-1, len(line)):])
	return strings.HasPrefix(rest, key.Value+":,") || strings.HasPrefix(rest, key.Value+":]")
}

// scalar infers the type of a plain scalar, and keeps its spelling in the token.
func scalar(t *token.Token, plain bool) ast.Node {
	if !plain {
		return ast.String(t)
	}
	if t.Value == "" {
		t.Type, t.Value = token.ImplicitNullType, "null"
		return ast.Null(t)
	}
	switch t = token.New(t.Value, t.Value, t.Position); t.Type {
	case token.NullType:
		return ast.Null(t)
	case token.BoolType:
		return ast.Bool(t)
	case token.IntegerType, token.BinaryIntegerType, token.OctetIntegerType, token.HexIntegerType:
		return ast.Integer(t)
	case token.FloatType:
		return ast.Float(t)
	case token.InfinityType:
		return ast.Infinity(t)
	case token.NanType:
		return ast.Nan(t)
	}
	return ast.String(t)
}

// mapping makes every key a string. Its own keys win over merged ones, and earlier merges over later ones.
func (r *resolver) mapping(n *yaml.Node, path string) ast.Node {
	mapping, seen := ast.Mapping(tokenOf(n), true), map[string]*token.Position{}
	var merges []ast.Node
	for i := 0; i < len(n.Content); i += 2 {
		written := n.Content[i]
		key := r.node(written, path)
		if tagged, ok := key.(*ast.TagNode); ok {
			key = tagged.Value
		}
		at := key.GetToken()
		if !isScalar(key) {
			return r.fail(at, path, "want a name as the key, found %s", describe(key))
		}
		if first := seen[at.Value]; first != nil {
			return r.fail(at, "", "mapping key %q already defined at [%d:%d]", at.Value, first.Line, first.Column)
		}
		seen[at.Value] = at.Position
		value := r.node(n.Content[i+1], strings.TrimPrefix(path+"."+at.Value, "."))
		if written.Value != "<<" || written.Style != 0 && written.Tag != "!!merge" {
			mapping.Values = append(mapping.Values, ast.MappingValue(at, ast.String(at), value))
		} else if list, ok := value.(*ast.SequenceNode); ok {
			merges = list.Values
		} else {
			merges = []ast.Node{value}
		}
	}
	for _, merge := range merges {
		from, ok := merge.(*ast.MappingNode)
		if !ok {
			return r.fail(merge.GetToken(), path, "<< takes keys and values, such as <<: *NAME")
		}
		for _, pair := range from.Values {
			if at := pair.Key.GetToken(); seen[at.Value] == nil {
				seen[at.Value], mapping.Values = at.Position, append(mapping.Values, pair)
			}
		}
	}
	return mapping
}
