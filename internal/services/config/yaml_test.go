package config

import (
	"reflect"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestFlowStyleAndAnchorsInAFile(t *testing.T) {
	f, err := readFile("", Fields(&Client{}))
	if err == nil {
		err = f.parse([]byte("{client: {meta: [&a a:34601, 10.0.0.1:34601], server_name: *a}}"))
	}
	want := map[string]any{"meta": []any{"a:34601", "10.0.0.1:34601"}, "server_name": "a:34601"}
	if err != nil || !reflect.DeepEqual(f.values["client"], want) {
		t.Errorf("got %v, %v; want %v", f.values, err, want)
	}
}

func TestFlowStyleInContexts(t *testing.T) {
	path := testenv.TempFile(t, "contexts.yaml", "{current: 007, contexts: {007: {meta: [a:34601], tls: true}}}")
	want := Contexts{Current: "007", Contexts: map[string]Context{"007": {Meta: []string{"a:34601"}, TLS: true}}}
	if got, err := ReadContexts(path); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}
