package metaapi

import (
	"math/rand"
	"reflect"
	"testing"
	"testing/quick"
)

func TestEqualComparesEveryField(t *testing.T) {
	random := rand.New(rand.NewSource(1))
	for field := range reflect.TypeFor[ReplicaReport]().Fields() {
		var zero, other ReplicaReport
		for reflect.DeepEqual(zero, other) || field.Type.Kind() == reflect.Slice && reflect.ValueOf(other).FieldByIndex(field.Index).Len() == 0 {
			value, _ := quick.Value(field.Type, random)
			reflect.ValueOf(&other).Elem().FieldByIndex(field.Index).Set(value)
		}
		if same := other; zero.equal(&other) || !same.equal(&other) {
			t.Errorf("a change of %s would not be reported", field.Name)
		}
	}
}
