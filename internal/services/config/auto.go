package config

import (
	"math"
	"reflect"

	"github.com/spf13/viper"
)

// Auto is the value of a number or size that is written as "auto": the node chooses it at run time.
// Only keys with the tag adaptive accept it. It is not 0 or -1, which have a meaning in some of them.
const Auto = math.MinInt

const autoText = "auto"

func takesAuto(tag reflect.StructTag) bool { return tag.Get("adaptive") != "" }

func isAuto(value reflect.Value) bool { return value.CanInt() && value.Int() == Auto }

// derived reports whether a key's value 0 stands for one that is derived at the start.
func derived(tag reflect.StructTag) bool { return tag.Get("auto") != "" }

// DisplayValue is Value for people: a 0 that stands for a derived value is shown as auto. Scripts keep getting the 0.
func (f Field) DisplayValue() string {
	if derived(f.tag) && f.value.IsZero() {
		return autoText
	}
	return f.Value()
}

// autoHint ends an error about the value of a key.
func (f Field) autoHint() string {
	if takesAuto(f.tag) || derived(f.tag) {
		return "; auto is also allowed"
	}
	return ""
}

// resolveAuto replaces the word by its number before v is decoded.
func resolveAuto(v *viper.Viper, fields []Field) {
	for _, f := range fields {
		switch {
		case v.GetString(f.Key) != autoText:
		case takesAuto(f.tag):
			v.Set(f.Key, Auto)
		case derived(f.tag):
			v.Set(f.Key, 0)
		}
	}
}
