package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"github.com/pegasuskv/pegasus/internal/basics/localpath"
	"github.com/pegasuskv/pegasus/internal/basics/yamltext"
)

// file is a YAML file that was read: its values, and the line that each key stands on.
type file struct {
	path   string
	fields map[string]Field // by key
	values map[string]any
	lines  map[string]int
}

// readFile reads and parses a configuration file. An empty path is an empty file.
func readFile(path string, fields []Field) (*file, error) {
	f := &file{path: path, fields: map[string]Field{}, values: map[string]any{}, lines: map[string]int{}}
	for _, field := range fields {
		f.fields[field.Key] = field
	}
	if path == "" {
		return f, nil
	}
	raw, err := os.ReadFile(localpath.Expand(path))
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	return f, f.parse(raw)
}

func (f *file) parse(raw []byte) error {
	if bytes.IndexByte(raw, 0) >= 0 {
		return fmt.Errorf("%s: the file is UTF-16 or binary: save it as UTF-8", f.path)
	}
	doc, err := yamltext.Parse(raw)
	if err != nil {
		return fmt.Errorf("%s:%w%s", f.path, err, invisibleCause(raw))
	}
	if len(doc.Docs) > 1 {
		return fmt.Errorf("%s:%d: contains %d YAML documents, want one", f.path, doc.Docs[1].Start.Position.Line, len(doc.Docs))
	}
	if len(doc.Docs) == 0 {
		return nil // nothing but comments
	}
	return f.section(doc.Docs[0].Body, "", f.values)
}

// invisibleCause names the first character that looks like a space but is none to YAML.
func invisibleCause(raw []byte) string {
	for i, line := range strings.Split(string(raw), "\n") {
		switch line, _, _ = strings.Cut(line, "#"); {
		case strings.Contains(line, "\u00A0"):
			return fmt.Sprintf(" (line %d has a no-break space: use a plain one)", i+1)
		case strings.HasPrefix(strings.TrimLeft(line, " "), "\t"):
			return fmt.Sprintf(" (line %d is indented with a tab: use spaces)", i+1)
		}
	}
	return ""
}

// section fills into with the keys below a mapping. Sections that hold nothing but comments are left out.
func (f *file) section(node ast.Node, prefix string, into map[string]any) error {
	if _, null := node.(*ast.NullNode); null {
		return nil
	}
	mapping, ok := node.(ast.MapNode)
	if !ok {
		return fmt.Errorf("%s:%d: %s: want keys and values, found %s", f.path, lineOf(node), orTop(prefix), node)
	}
	var errs []error
	for it := mapping.MapRange(); it.Next(); {
		errs = append(errs, f.entry(it.KeyValue(), prefix, into))
	}
	return errors.Join(errs...)
}

func (f *file) entry(entry *ast.MappingValueNode, prefix string, into map[string]any) error {
	name := strings.ToLower(entry.Key.GetToken().Value)
	key := strings.TrimPrefix(prefix+"."+name, ".")
	f.lines[key] = lineOf(entry.Key)
	if _, nested := entry.Value.(ast.MapNode); nested && f.fields[key].Kind != bucketsKind {
		section := map[string]any{}
		into[name] = section
		return f.section(entry.Value, key, section)
	}
	value, err := valueOf(f.fields[key], entry.Value)
	if err != nil {
		return fmt.Errorf("%s:%d: %s: %w", f.path, lineOf(entry.Value), key, err)
	}
	if value != nil && isSection(key, slices.Collect(maps.Keys(f.fields))) {
		return f.section(entry.Value, key, nil) // reports that it is not a mapping
	}
	if value != nil {
		into[name] = value
	}
	return nil
}

// valueOf reads the value of a key. Text keeps its spelling where YAML would infer a number or a
// boolean: 007 is not 7. The word null unsets an optional key, and is text everywhere else.
func valueOf(field Field, node ast.Node) (any, error) {
	if field.Kind == bucketsKind && node.Type() != ast.NullType {
		return readBuckets(node)
	}
	if field.Kind != "text" && field.Kind != "list" {
		return plain(node)
	}
	if list, ok := node.(*ast.SequenceNode); ok {
		return listOf(list, verbatim)
	}
	if node.Type() == ast.NullType && (!field.Required || field.Default != "") {
		return nil, nil
	}
	return verbatim(node)
}

// verbatim is plain without type inference for scalars.
func verbatim(node ast.Node) (any, error) {
	written := node.GetToken()
	switch node.Type() {
	case ast.IntegerType, ast.FloatType, ast.BoolType, ast.InfinityType, ast.NanType:
		return written.Value, nil
	case ast.NullType:
		if written.Type != token.ImplicitNullType && written.Value != "~" {
			return written.Value, nil
		}
	}
	return plain(node)
}

// plain turns a scalar or a sequence into the Go value that it stands for.
func plain(node ast.Node) (any, error) {
	switch n := node.(type) {
	case *ast.SequenceNode:
		return listOf(n, plain)
	case *ast.NullNode:
		return nil, nil
	case ast.ScalarNode:
		return n.GetValue(), nil
	case ast.MapNode:
		return plainMap(n)
	default:
		return nil, fmt.Errorf("want a value or a list, found %s (only the tag !!str is supported)", node.Type())
	}
}

func listOf(node *ast.SequenceNode, read func(ast.Node) (any, error)) (any, error) {
	list := make([]any, 0, len(node.Values))
	for _, item := range node.Values {
		value, err := read(item)
		if err != nil {
			return nil, err
		}
		list = append(list, value)
	}
	return list, nil
}

func plainMap(node ast.MapNode) (any, error) {
	values := map[string]any{}
	for it := node.MapRange(); it.Next(); {
		value, err := plain(it.Value())
		if err != nil {
			return nil, err
		}
		values[it.Key().GetToken().Value] = value
	}
	return values, nil
}

func lineOf(node ast.Node) int { return node.GetToken().Position.Line }

func orTop(prefix string) string {
	return cmp.Or(prefix, "top level")
}
