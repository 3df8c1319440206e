package restore

import (
	"cmp"
	"maps"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/hlc"
)

func TestLastTablesFollowTheBackupsAfterTheCut(t *testing.T) {
	const cut = 1_800_000_000_000_000
	before, after := manifest.NewID(cut-1e6), manifest.NewID(cut+1e6)
	list := &manifest.TableList{Others: []string{"unarchived", "unbacked"}, Tables: []manifest.ListedTable{
		{ID: 1, Name: "renamed-before"}, {ID: 2, Name: "two"}, {ID: 3, Name: "replaced"},
	}}
	tables, warnings := lastTables(cut, list, []archive.Backup{
		{ID: before, Table: 1, Name: "one"}, {ID: before, Table: 2, Name: "two"}, {ID: before, Table: 3, Name: "replaced"},
		{ID: before, Table: 4, Name: "dropped"}, {ID: before, Table: 5, Name: "unarchived"},
		{ID: after, Table: 2, Name: "renamed-after"}, {ID: after, Table: 6, Name: "replaced"},
	}, map[int32]hlc.Timestamp{4: cut + 1, 7: cut + 1, 8: cut - 1})
	got := map[string]int32{}
	for name, b := range tables {
		got[name] = cmp.Or(b, new(archive.Backup)).Table
	}
	want := map[string]int32{"renamed-before": 1, "renamed-after": 2, "unarchived": 5, "replaced": 6, "unbacked": 0, "with id 7": 0}
	if !maps.Equal(got, want) || len(warnings) != 2 || !strings.Contains(warnings[1], "--source-id 3") {
		t.Errorf("%v, %q", got, warnings)
	}
}
