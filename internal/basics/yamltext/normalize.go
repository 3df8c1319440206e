package yamltext

import (
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"

	"github.com/pegasuskv/pegasus/internal/basics/timetext"
)

// Normalize prepares a document of Parse for decoding into target, a pointer to a struct with yaml tags. It
// rewrites durations such as 7d in the syntax that the decoder knows, and returns an *Error for the
// first value that does not fit its field. The decoder's own errors name Go types instead of keys,
// and some have no position. Unknown keys are left to the decoder.
func Normalize(document ast.Node, target any) error {
	_, err := normalize(document, reflect.TypeOf(target), "")
	return err
}

// normalize returns the node that replaces node.
func normalize(node ast.Node, to reflect.Type, key string) (_ ast.Node, err error) {
	for to.Kind() == reflect.Pointer {
		to = to.Elem()
	}
	switch v := node.(type) {
	case nil, *ast.NullNode:
		return node, nil
	case *ast.TagNode:
		v.Value, err = normalize(v.Value, to, key)
		return v, err
	}
	problem := ""
	switch list, isList := node.(*ast.SequenceNode); {
	case reflect.PointerTo(to).Implements(reflect.TypeFor[yaml.NodeUnmarshaler]()):
		if !isScalar(node) && to.Kind() != reflect.Struct && to.Kind() != reflect.Slice {
			problem = "want a single value, found " + describe(node)
		} else if err := reflect.New(to).Interface().(yaml.NodeUnmarshaler).UnmarshalYAML(node); err != nil {
			problem = err.Error()
		}
	case to.Kind() == reflect.Struct:
		return node, normalizeMapping(node, to, key)
	case to.Kind() == reflect.Slice && isList:
		for i := 0; i < len(list.Values) && err == nil; i++ {
			list.Values[i], err = normalize(list.Values[i], to.Elem(), fmt.Sprintf("%s[%d]", key, i))
		}
		return node, err
	case to.Kind() == reflect.Slice:
		problem = "want a list, such as [a, b], found " + describe(node)
	case to.Kind() == reflect.Map && (isList || isScalar(node)):
		problem = "want keys and values, such as {NAME: VALUE}"
	case to.Kind() == reflect.Map || to.Kind() == reflect.Interface:
	case !isScalar(node):
		problem = "want a single value, found " + describe(node)
	case to == reflect.TypeFor[time.Duration]():
		d, err := timetext.Duration(node.GetToken().Value)
		if err == nil {
			return &ast.StringNode{BaseNode: &ast.BaseNode{}, Token: node.GetToken(), Value: d.String()}, nil
		}
		problem = err.Error()
	default:
		problem = misfit(node, to)
	}
	if problem != "" {
		return node, errorAt(node.GetToken(), key, problem)
	}
	return node, nil
}

func normalizeMapping(node ast.Node, to reflect.Type, key string) (err error) {
	mapping, ok := node.(ast.MapNode)
	if !ok {
		// The value is not quoted, because it can be a password in place of {file: PATH}.
		return errorAt(node.GetToken(), key, "want keys and values, such as {"+firstKey(to)+": ...}")
	}
	for it := mapping.MapRange(); it.Next() && err == nil; {
		pair, name := it.KeyValue(), it.Key().GetToken().Value
		if field := fieldType(to, name); field != nil {
			pair.Value, err = normalize(pair.Value, field, strings.TrimPrefix(key+"."+name, "."))
		}
	}
	return err
}

// fieldType returns the type of the field with a YAML name, or nil.
func fieldType(of reflect.Type, name string) reflect.Type {
	for _, field := range reflect.VisibleFields(of) {
		if tagged, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); tagged == name && name != "" {
			return field.Type
		}
	}
	return nil
}

func firstKey(of reflect.Type) string {
	name, _, _ := strings.Cut(of.Field(0).Tag.Get("yaml"), ",")
	return name
}

// misfit says why a scalar is not a value of an integer or boolean type, or returns "".
func misfit(node ast.Node, to reflect.Type) string {
	zero := reflect.Zero(to)
	if to.Kind() == reflect.Bool && node.Type() != ast.BoolType {
		return "want true or false, found " + describe(node)
	}
	if !zero.CanInt() && !zero.CanUint() {
		return ""
	}
	number, err := strconv.ParseFloat(fmt.Sprint(node.(ast.ScalarNode).GetValue()), 64)
	switch {
	case err != nil || number != math.Trunc(number):
		return "want a whole number, found " + describe(node)
	case math.Abs(number) >= 1<<63, zero.CanInt() && zero.OverflowInt(int64(number)),
		zero.CanUint() && (number < 0 || zero.OverflowUint(uint64(number))):
		return describe(node) + " is out of range"
	}
	return ""
}

func isScalar(node ast.Node) bool {
	_, ok := node.(ast.ScalarNode)
	return ok && node.Type() != ast.TagType
}

func describe(node ast.Node) string {
	switch {
	case isScalar(node):
		return fmt.Sprintf("%.60q", node.GetToken().Value)
	case node.Type() == ast.SequenceType:
		return "a list"
	}
	return "keys and values"
}
