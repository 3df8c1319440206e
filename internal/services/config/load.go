package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/go-viper/mapstructure/v2"
	"github.com/spf13/pflag"
	"github.com/spf13/viper"

	"github.com/pegasuskv/pegasus/core/bytesize"
	"github.com/pegasuskv/pegasus/internal/basics/spelling"
	"github.com/pegasuskv/pegasus/internal/basics/timetext"
)

// EnvPrefix starts the environment variable of every key.
const EnvPrefix = "PEGASUS_"

// Environment variables that name a file instead of a key.
const (
	EnvServerFile = "PEGASUS_CONFIG"
	EnvClientFile = "PEGASUS_CLIENT_CONFIG"
)

// Origins says for each key where its value came from: "default", "PATH:LINE", "env NAME" or "flag --NAME".
type Origins map[string]string

// Locate adds to each problem that Validate reports where its key was set, unless it has its default.
func (o Origins) Locate(err error) error {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return err
	}
	var located []error
	for _, problem := range joined.Unwrap() {
		about, _ := errors.AsType[keyError](problem)
		key, _, _ := strings.Cut(about.key, "[")
		if origin := o[key]; origin != "" && origin != "default" {
			problem = fmt.Errorf("%w (%s)", problem, origin)
		}
		located = append(located, problem)
	}
	return errors.Join(located...)
}

// Load fills cfg, a pointer to a struct that holds the defaults, from the file at path ("" = none), the environment and the flags
// of AddFlags that were given. It does not Validate. Every name that is not a key and every value that cannot be read is part of
// the error; cfg is then not to be used. A leading ~ in a path is expanded.
func Load(cfg any, path string, flags *pflag.FlagSet) (Origins, error) {
	origins, err := LoadAsWritten(cfg, path, flags)
	expandPaths(Fields(cfg))
	return origins, err
}

// LoadAsWritten is Load without the expansion of ~, for a configuration that another user will run.
func LoadAsWritten(cfg any, path string, flags *pflag.FlagSet) (Origins, error) {
	fields := Fields(cfg)
	f, err := readFile(path, fields)
	if err != nil {
		return nil, err
	}
	_, forNode := cfg.(*Server)
	_, misspelled := CheckEnvironment(os.Environ(), forNode)
	names := errors.Join(f.checkKeys(fields), misspelled)
	v := viper.New()
	if err := v.MergeConfigMap(f.values); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	origins := bind(v, fields, f, flags)
	resolveAuto(v, fields)
	unmarshal := v.UnmarshalExact
	if names != nil { // said already, with line and advice; what the known keys hold is still read
		unmarshal = v.Unmarshal
	}
	if err := unmarshal(cfg, decodeOptions); err != nil {
		return nil, errors.Join(names, explain(err, fields, origins))
	}
	return origins, names
}

// CheckClientFlags validates the client's flags alone, without its file and variables.
func CheckClientFlags(flags *pflag.FlagSet) error {
	cfg := DefaultClient()
	v := viper.New()
	origins := Origins{}
	for _, field := range Fields(cfg) {
		if flag := lookup(flags, field.Flag); flag != nil && flag.Changed {
			v.Set(field.Key, flag.Value.String())
			origins[field.Key] = "flag --" + field.Flag
		}
	}
	if err := v.Unmarshal(&cfg, decodeOptions); err != nil {
		return explain(err, Fields(cfg), origins)
	}
	return origins.Locate(cfg.Validate())
}

// bind tells v of every key's variable and flag, and notes which source wins.
func bind(v *viper.Viper, fields []Field, f *file, flags *pflag.FlagSet) Origins {
	origins := Origins{}
	for _, field := range fields {
		origins[field.Key] = "default"
		if line, inFile := f.lines[field.Key]; inFile {
			origins[field.Key] = fmt.Sprintf("%s:%d", f.path, line)
		}
		if os.Getenv(field.Env) != "" {
			origins[field.Key] = "env " + field.Env
		}
		_ = v.BindEnv(field.Key, field.Env) // fails only without a key
		// Viper takes the default of a bound flag that was not given for a value: only given ones are bound.
		if flag := lookup(flags, field.Flag); flag != nil && flag.Changed {
			_ = v.BindPFlag(field.Key, flag) // fails only without a flag
			origins[field.Key] = "flag --" + field.Flag
		}
	}
	return origins
}

func lookup(flags *pflag.FlagSet, name string) *pflag.Flag {
	if flags == nil {
		return nil
	}
	return flags.Lookup(name)
}

// checkKeys complains about names in the file that are not keys, each with its line and the nearest key.
func (f *file) checkKeys(fields []Field) error {
	known := names(fields)
	var errs []error
	for key, line := range f.lines {
		if slices.Contains(known, key) || isSection(key, known) {
			continue
		}
		if parent, _, nested := cutLast(key); nested && slices.Contains(known, parent) {
			key = parent // a value was expected there, not a section: say it once, of the parent
			errs = append(errs, fmt.Errorf("%s:%d: %s is a value, not a section", f.path, line, key))
			continue
		}
		errs = append(errs, fmt.Errorf("%s:%d: unknown key %s%s", f.path, line, key, spelling.DidYouMean(key, known)))
	}
	slices.SortFunc(errs, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errors.Join(errs...)
}

func isSection(key string, known []string) bool {
	return slices.ContainsFunc(known, func(k string) bool { return strings.HasPrefix(k, key+".") })
}

func cutLast(key string) (parent, name string, ok bool) {
	i := strings.LastIndexByte(key, '.')
	if i < 0 {
		return "", key, false
	}
	return key[:i], key[i+1:], true
}

// AddFlags adds one flag per key of cfg. Keys without a usage tag are hidden: the help of a command would drown in them, and the
// documentation of the keys lists them.
func AddFlags(flags *pflag.FlagSet, cfg any) {
	for _, field := range Fields(cfg) {
		usage := strings.ReplaceAll(field.tag.Get("usage"), "'", "`") // a tag cannot hold the quotes that name a flag's value
		flag := flags.VarPF(&flagValue{kind: field.Kind, text: field.Default, repeat: field.tag.Get("repeat") != ""}, field.Flag, field.Short, cmp.Or(usage, field.Desc))
		flag.Hidden = usage == ""
		if field.Kind == "true or false" {
			flag.NoOptDefVal = "true"
		}
	}
}

// flagValue holds a flag's text; reading it is the decoder's business, the same as for the environment.
type flagValue struct {
	kind, text string
	repeat     bool // a repeated flag adds to a comma-separated list, instead of replacing it
	given      bool
}

func (f *flagValue) Set(s string) error {
	if f.repeat && f.given && f.text != "" && s != "" {
		s = s + "," + f.text // the last one has always been the one that encrypts
	}
	f.text, f.given = s, true
	return nil
}

func (f *flagValue) String() string { return f.text }
func (f *flagValue) Type() string   { return f.kind }

func decodeOptions(c *mapstructure.DecoderConfig) {
	c.TagName = "key"
	c.ZeroFields = true // a list from a file replaces the default, it does not overlay it
	c.WeaklyTypedInput = true
	c.DecodeHook = decodeValue
}

// decodeValue reads the types that the decoder does not know, and refuses what it would guess at.
func decodeValue(from, to reflect.Value) (any, error) {
	given := from.Interface()
	switch to.Interface().(type) {
	case time.Duration:
		return decodeDuration(given)
	case Size:
		if s, ok := given.(string); ok {
			return bytesize.Parse(s)
		}
	case []string:
		return splitList(given), nil
	case Member:
		if s, ok := given.(string); ok {
			return ParseMember(s)
		}
	case []S3Bucket:
		return decodeBuckets(given)
	case []Member:
		return splitList(given), nil
	}
	return given, checkNumber(from, to)
}

// checkNumber refuses what the decoder would bend into a whole number: true into 1, 1.5 into 1, -1 into a large one.
func checkNumber(from, to reflect.Value) error {
	if !to.CanInt() && !to.CanUint() {
		return nil
	}
	if from.Kind() == reflect.Bool || from.CanFloat() {
		return fmt.Errorf("%v is not a whole number", from)
	}
	if to.CanUint() && from.CanInt() && from.Int() < 0 {
		return fmt.Errorf("%v is negative", from)
	}
	return nil
}

func decodeDuration(given any) (any, error) {
	s, ok := given.(string)
	if !ok {
		s = fmt.Sprint(given)
	}
	return timetext.Duration(s)
}

// splitList makes a list of the comma separated form that the environment and flags use.
func splitList(given any) any {
	s, ok := given.(string)
	if !ok {
		return given
	}
	items := []string{} // not nil, which would leave the default: an empty list was asked for
	for item := range strings.SplitSeq(s, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// explain says of each value that could not be read which key it belongs to and where it was set.
func explain(err error, fields []Field, origins Origins) error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		var errs []error
		for _, e := range joined.Unwrap() {
			errs = append(errs, explain(e, fields, origins))
		}
		return errors.Join(errs...)
	}
	if decode, ok := err.(*mapstructure.DecodeError); ok {
		key, _, _ := strings.Cut(decode.Name(), "[")
		hint := ""
		if i := slices.Index(names(fields), key); i >= 0 {
			hint = fields[i].autoHint()
		}
		return fmt.Errorf("%s: %w%s (%s)", key, readable(decode.Unwrap()), hint, origins[key])
	}
	if inner := errors.Unwrap(err); inner != nil {
		return explain(inner, fields, origins)
	}
	return err
}

// readable replaces the decoder's words about Go types by words about values.
func readable(err error) error {
	if parse, ok := errors.AsType[*mapstructure.ParseError](err); ok {
		return fmt.Errorf("%q is not a %s", fmt.Sprint(parse.Value), kindOf(parse.Expected))
	}
	if convert, ok := errors.AsType[*mapstructure.UnconvertibleTypeError](err); ok {
		return fmt.Errorf("%v is not a %s", convert.Value, kindOf(convert.Expected))
	}
	return err
}
