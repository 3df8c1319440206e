// Package yamltext parses YAML, and keeps text unchanged on its way into and out of YAML, which
// otherwise guesses the type of an unquoted scalar: 007 becomes 7, 0042 becomes 34 and 1.10 becomes 1.1.
package yamltext

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"
)

// Keep turns every value below node that looks like a number or a boolean into a string with its
// original spelling, except the values of the keys in typed. It returns the node to decode.
func Keep(node ast.Node, typed ...string) ast.Node {
	switch n := node.(type) {
	case *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode, *ast.InfinityNode, *ast.NanNode:
		return ast.String(n.GetToken())
	case *ast.MappingNode:
		for _, pair := range n.Values {
			Keep(pair, typed...)
		}
	case *ast.MappingValueNode:
		if !slices.Contains(typed, n.Key.GetToken().Value) {
			n.Value = Keep(n.Value, typed...)
		}
	case *ast.SequenceNode:
		for i, item := range n.Values {
			n.Values[i] = Keep(item, typed...)
		}
	case *ast.TagNode:
		n.Value = Keep(n.Value, typed...)
	}
	return node
}

// Unmarshal decodes one document into target, a pointer to a struct with yaml tags, with its scalars as
// in Keep. An unknown key is an error.
func Unmarshal(data []byte, target any, typed ...string) error {
	file, err := Parse(data)
	if err != nil || len(file.Docs) == 0 {
		return err
	}
	body := file.Docs[0].Body
	if err := Normalize(body, target); err != nil {
		return err
	}
	return syntaxError(yaml.NodeToValue(Keep(body, typed...), target, yaml.Strict()))
}

// ambiguous matches text that the library leaves unquoted although some YAML reader changes it:
// numbers in any notation, indicators, and characters that need an escape.
var ambiguous = regexp.MustCompile(`(?i)^[-+]?(\d[\d_:]*\.?[\d_]*(e[-+]?\d+)?|0[xob]\w+)$|^[-+.?:<=]|<<$|[\pC\p{Zl}\p{Zp}]`)

// Marshal is yaml.Marshal, except that it quotes every string that could be read as anything else.
func Marshal(value any) ([]byte, error) {
	return yaml.MarshalWithOptions(value, yaml.CustomMarshaler(func(s string) ([]byte, error) {
		if token.IsNeedQuoted(s) || ambiguous.MatchString(s) {
			s = strconv.Quote(s)
		}
		return []byte(s), nil
	}))
}

// FromJSON converts JSON to YAML with Marshal, keeping the order of keys.
func FromJSON(data []byte) ([]byte, error) {
	var value any
	if err := yaml.UnmarshalWithOptions(data, &value, yaml.UseOrderedMap()); err != nil {
		return nil, err
	}
	return Marshal(value)
}

// ToJSON converts YAML to JSON, keeping the order of keys. Unlike yaml.YAMLToJSON, it writes only
// escapes that JSON has.
func ToJSON(data []byte) ([]byte, error) {
	var value any
	if err := yaml.UnmarshalWithOptions(data, &value, yaml.UseOrderedMap()); err != nil {
		return nil, err
	}
	return json.Marshal(ordered{value})
}

// TextToJSON converts one value from YAML to JSON, with its scalars as in Keep.
func TextToJSON(text string, typed ...string) ([]byte, error) {
	file, err := Parse([]byte(text))
	if err != nil {
		return nil, err
	}
	var value any
	if len(file.Docs) > 0 {
		if err := yaml.NodeToValue(Keep(file.Docs[0].Body, typed...), &value, yaml.UseOrderedMap()); err != nil {
			return nil, err
		}
	}
	return json.Marshal(ordered{value})
}

// ordered writes decoded YAML as JSON.
type ordered struct{ value any }

func (o ordered) MarshalJSON() ([]byte, error) {
	switch v := o.value.(type) {
	case []any:
		items := make([]ordered, len(v))
		for i := range v {
			items[i].value = v[i]
		}
		return json.Marshal(items)
	case yaml.MapSlice:
		var members [][]byte
		for _, item := range v {
			object, err := json.Marshal(map[string]ordered{fmt.Sprint(item.Key): {item.Value}})
			if err != nil {
				return nil, err
			}
			members = append(members, object[1:len(object)-1])
		}
		return fmt.Appendf(nil, "{%s}", bytes.Join(members, []byte(","))), nil
	}
	return json.Marshal(o.value)
}
