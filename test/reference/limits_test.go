package reference_test

import (
	"fmt"
	"go/constant"
	"go/token"
	"go/types"
	"os"
	"path"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"text/template"
	"time"

	"golang.org/x/text/language"
	"golang.org/x/text/message"

	"github.com/pegasuskv/pegasus/internal/services/config"
)

func TestDocsOfLimits(t *testing.T) {
	wantCurrent(t, "limits", generate(t, "limits", template.FuncMap{
		"const": constantIn, "literal": literalIn, "default": defaultOf,
		"count": count, "size": size, "time": duration,
		"mul": func(a, b int64) int64 { return a * b },
	}))
}

func TestNumbersThatTheCodeLacks(t *testing.T) {
	for what, find := range map[string]func() (int64, error){
		"a renamed constant": func() (int64, error) { return constantIn("core/keys", "absent") },
		"a function":         func() (int64, error) { return constantIn("core/keys", "Encode") },
		"changed code":       func() (int64, error) { return literalIn("core/keys/keys.go", "absent(?)") },
		"an unknown key":     func() (int64, error) { return defaultOf("limits.absent") },
		"an automatic value": func() (int64, error) { return defaultOf("load.parallel") },
	} {
		if n, err := find(); err == nil {
			t.Errorf("%s has the value %d", what, n)
		}
	}
}

// constantIn evaluates a constant expression in the package of a directory.
func constantIn(dir, expression string) (int64, error) {
	in, err := tree.Import(module + dir)
	if err != nil {
		return 0, err
	}
	return evaluate(in, token.NoPos, expression)
}

// literalIn evaluates a constant that has no name. It stands at the ? of a piece of code that occurs once in a file.
func literalIn(file, code string) (int64, error) {
	text, err := os.ReadFile(path.Join(root, file))
	if err != nil {
		return 0, err
	}
	found := regexp.MustCompile(strings.Replace(regexp.QuoteMeta(code), `\?`, `([^(),\n]+?)`, 1)).FindAllSubmatch(text, -1)
	if len(found) != 1 {
		return 0, fmt.Errorf("%s has %q %d times, want once", file, code, len(found))
	}
	in, err := tree.Import(module + path.Dir(file))
	if err != nil {
		return 0, err
	}
	for scope := range in.Scope().Children() { // that of a file has its imports
		if strings.HasSuffix(tree.positions.Position(scope.Pos()).Filename, file) {
			return evaluate(in, scope.Pos(), string(found[0][1]))
		}
	}
	return 0, fmt.Errorf("%s is not part of its package", file)
}

func evaluate(in *types.Package, at token.Pos, expression string) (int64, error) {
	result, err := types.Eval(tree.positions, in, at, expression)
	if err == nil && result.Value != nil {
		if n, exact := constant.Int64Val(constant.ToInt(result.Value)); exact {
			return n, nil
		}
	}
	return 0, fmt.Errorf("%s is no integer constant of %s: %v", expression, in.Path(), err)
}

// defaultOf returns the default of a node's configuration key.
func defaultOf(key string) (int64, error) {
	value := reflect.ValueOf(config.DefaultServer())
	for name := range strings.SplitSeq(key, ".") {
		var inner reflect.Value
		for field, v := range value.Fields() {
			if field.Tag.Get("key") == name && field.Tag.Get("auto") == "" {
				inner = v
			}
		}
		if value = inner; !value.IsValid() {
			return 0, fmt.Errorf("%s is no configuration key with a fixed default", key)
		}
	}
	return value.Convert(reflect.TypeFor[int64]()).Int(), nil
}

func count(n int64) string { return message.NewPrinter(language.English).Sprint(n) }

func size(n int64) string {
	units := []string{"bytes", "KiB", "MiB", "GiB", "TiB"}
	for len(units) > 1 && n%1024 == 0 {
		n, units = n/1024, units[1:]
	}
	return count(n) + " " + units[0]
}

// duration uses the largest unit of which there are at least two, and no fraction.
func duration(nanoseconds int64) string {
	const day = 24 * time.Hour
	d, names := time.Duration(nanoseconds), []string{"years", "days", "h", "min", "s"}
	for i, unit := range []time.Duration{365 * day, day, time.Hour, time.Minute, time.Second} {
		if d%unit == 0 && d > unit {
			return count(int64(d/unit)) + " " + names[i]
		}
	}
	return d.String()
}
