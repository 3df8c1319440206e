package store_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/seal"
)

func TestGoldenTableList(t *testing.T) {
	const text = `{"format":1,"tables":[{"id":3,"name":"users","created_unix":1765000000,"replica_count":3,"envs":{"default_ttl":"86400"}}],"others":["scratch"]}`
	const sum = "294fbc7fd0ac477e485b67725d5a2001"
	s, dir := newStore(t)
	data := seal.Add([]byte(text))
	must(t, s.PutTableList(t.Context(), data, 0))
	want := func(what string, intact bool) {
		t.Helper()
		list, err := s.TableList(t.Context(), sum)
		if intact && (err != nil || list.Table(3).Envs["default_ttl"] != "86400" || list.Others[0] != "scratch") ||
			!intact && !errors.Is(err, store.ErrDamaged) {
			t.Fatalf("%s: %+v, %v", what, list, err)
		}
	}
	want("as stored", true)

	files, _ := filepath.Glob(filepath.Join(dir, "table-lists/*/*.json"))
	must(t, errors.Join(os.Remove(files[0]), os.WriteFile(files[0], seal.Add([]byte(`{"format":1,"tables":[]}`)), 0o644)))
	want("replaced", false)
	must(t, s.PutTableList(t.Context(), data, 0))
	must(t, s.RetireTableLists(t.Context(), time.Now()))
	want("stored again", true)
	must(t, s.RetireTableLists(t.Context(), time.Now().Add(48*time.Hour)))
	want("retired", false)
}
