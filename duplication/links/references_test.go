package links_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/links"
)

// plainKeys name nothing that a node would read or call, except the brokers.
var plainKeys = []string{
	"name", "brokers", "at", "server_name", "system_roots",
	"mechanism", "user", "principal", "service_name", "client_id", "scope", "extensions",
}

// A key that References omits would escape the server's allow-lists.
func TestReferencesListEveryKey(t *testing.T) {
	var k links.Kafka
	want := map[string][]string{}
	var fill func(v reflect.Value, path string)
	fill = func(v reflect.Value, path string) {
		for field, value := range v.Fields() {
			key := field.Tag.Get("yaml")
			switch kind := key[strings.LastIndex(key, "_")+1:]; {
			case value.Kind() == reflect.Struct:
				fill(value, path+key+".")
			case kind == "file" || kind == "env" || kind == "url":
				value.SetString(path + key)
				want[kind] = append(want[kind], path+key)
			case !slices.Contains(plainKeys, key):
				t.Errorf("%s%s: end its name in _file, _env or _url, or add it to plainKeys", path, key)
			}
		}
	}
	fill(reflect.ValueOf(&k).Elem(), "")
	files, envs, urls := k.References()
	for kind, got := range map[string][]string{"file": files, "env": envs, "url": urls} {
		if slices.Sort(want[kind]); !slices.Equal(got, want[kind]) {
			t.Errorf("%s: got %q, want %q", kind, got, want[kind])
		}
	}
}

func TestReferencesOfDefaults(t *testing.T) {
	if files, envs, urls := (links.Kafka{}).References(); files != nil || envs != nil || urls != nil {
		t.Errorf("no settings: %q %q %q", files, envs, urls)
	}
	k := links.Kafka{SASL: links.SASL{Mechanism: links.GSSAPI, KeytabFile: "/keytab"}}
	if files, _, _ := k.References(); !slices.Equal(files, []string{"/etc/krb5.conf", "/keytab"}) {
		t.Errorf("GSSAPI: %q", files)
	}
}
