package server

import (
	"maps"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

func TestRestoreTestOfANamesakeIsNotReported(t *testing.T) {
	own, other := time.Unix(1, 0), time.Unix(2, 0)
	got := mergeRehearsals(
		map[string]time.Time{"tested": own},
		map[string]time.Time{"tested": other, "namesake": other, "standby": other, "absent": other},
		[]meta.InventoryTable{
			{Table: metaapi.Table{Name: "tested", Linked: true}}, {Table: metaapi.Table{Name: "namesake"}},
			{Table: metaapi.Table{Name: "standby", Linked: true}},
		})
	if want := (map[string]time.Time{"tested": own, "standby": other, "absent": other}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
