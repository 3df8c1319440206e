package config

import (
	"cmp"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
)

// Field is one key of a configuration struct.
type Field struct {
	// Key is the dotted name: node.data_dir.
	Key string
	// Env is the environment variable: PEGASUS_NODE_DATA_DIR.
	Env string
	// Flag is the name of the command line flag, without dashes. Short is its one letter form, "" for none.
	Flag, Short string
	// Kind is what a value looks like, in words: number, size, duration, text, list, members, buckets, true or false.
	Kind string
	// Default is the value before anything was set, "" for none.
	Default string
	// Desc says what the key does, one or two sentences.
	Desc string
	// Example is a value in YAML, for keys whose default shows nothing.
	Example string
	// Allowed is the range or the set of values in words, "" when everything of the kind is allowed.
	Allowed string
	// Required is true for a key that has no default and must be set.
	Required bool
	// Reloadable is true for a key that a running node applies on SIGHUP.
	Reloadable bool

	value reflect.Value
	tag   reflect.StructTag
}

// Value is the field's value as it would be written in the environment or as a flag.
func (f Field) Value() string { return text(f.value) }

// PublicValue is Value for others than the owner of the file. Keys name secrets only by their paths,
// but a URL may have been written with a password.
func (f Field) PublicValue() string {
	if buckets, ok := f.value.Interface().([]S3Bucket); ok {
		return bucketsText(buckets, Field.PublicValue)
	}
	list, ok := f.value.Interface().([]string)
	if !ok {
		list = []string{f.Value()}
	}
	public := make([]string, len(list))
	for i, entry := range list {
		public[i] = blob.WithoutPassword(entry)
	}
	return strings.Join(public, ",")
}

// Fields lists the keys of a configuration struct (or a pointer to one) in the order of its declaration, with its values.
func Fields(cfg any) []Field {
	var fields []Field
	collect(reflect.Indirect(reflect.ValueOf(cfg)), "", &fields)
	return fields
}

func collect(section reflect.Value, prefix string, fields *[]Field) {
	for i := range section.NumField() {
		tag := section.Type().Field(i).Tag
		key := prefix + tag.Get("key")
		value := section.Field(i)
		if value.Kind() == reflect.Struct {
			collect(value, key+".", fields)
			continue
		}
		*fields = append(*fields, newField(key, value, tag))
	}
}

func newField(key string, value reflect.Value, tag reflect.StructTag) Field {
	flag := tag.Get("flag")
	flag = cmp.Or(flag, key)
	desc, reloadable := tag.Get("desc"), tag.Get("reload") != ""
	if reloadable {
		desc += " Reloaded on SIGHUP."
	}
	return Field{
		Key: key, Env: EnvName(key), Flag: flag, Short: tag.Get("short"),
		Kind: kindOf(value), Default: text(value), Desc: desc, Example: tag.Get("example"),
		Allowed: allowed(tag), Required: tag.Get("required") != "", Reloadable: reloadable,
		value: value, tag: tag,
	}
}

// EnvName is the environment variable of a key.
func EnvName(key string) string {
	return EnvPrefix + strings.ToUpper(strings.ReplaceAll(key, ".", "_"))
}

// kindOf names what a value of this type looks like, for people.
func kindOf(value reflect.Value) string {
	switch value.Interface().(type) {
	case Size:
		return "size"
	case time.Duration:
		return "duration"
	case []string:
		return "list"
	case []Member:
		return "members"
	case []S3Bucket:
		return bucketsKind
	case string:
		return "text"
	case bool:
		return "true or false"
	default:
		return "number"
	}
}

// text is a value as the environment and flags write it.
func text(value reflect.Value) string {
	if isAuto(value) {
		return autoText
	}
	switch v := value.Interface().(type) {
	case []string:
		return strings.Join(v, ",")
	case []Member:
		members := make([]string, len(v))
		for i, m := range v {
			members[i] = m.String()
		}
		return strings.Join(members, ",")
	case []S3Bucket:
		return bucketsText(v, Field.Value)
	case uint32:
		if v == 0 {
			return ""
		}
		return strconv.FormatUint(uint64(v), 10)
	default:
		return fmt.Sprint(v)
	}
}

// allowed puts the tags that bound a value into words.
func allowed(tag reflect.StructTag) string {
	if takesAuto(tag) {
		return autoText + ", or " + cmp.Or(bounds(tag), "any value")
	}
	if set := tag.Get("oneof"); set != "" {
		return strings.ReplaceAll(set, " ", ", ")
	}
	if derived(tag) {
		return autoText + " or 0, or " + bounds(tag)
	}
	return bounds(tag)
}

func bounds(tag reflect.StructTag) string {
	low, high := tag.Get("min"), tag.Get("max")
	switch {
	case low != "" && high != "":
		return low + " to " + high
	case low != "":
		return "at least " + low
	case high != "":
		return "at most " + high
	}
	return ""
}

// names returns the keys of fields.
func names(fields []Field) []string {
	keys := make([]string, len(fields))
	for i, f := range fields {
		keys[i] = f.Key
	}
	return keys
}
