package linker

import (
	"testing"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

func TestOnlyNewArchivesCreateFolders(t *testing.T) {
	first := &metaapi.Stream{Generation: 1}
	for want, now := range map[string]*metaapi.Stream{
		archive.UsedFolder:          {Generation: 1},
		"":                          {Generation: 2}, // a leader of an earlier release has just started it
		"uuid/1":                    {Generation: 1, Destination: "uuid/1"},
		archive.AnyFolder + "new/7": {Generation: 1, Destination: metaapi.NewDestination + "7"},
	} {
		if got := destinationOf(now, first); got != want {
			t.Errorf("%+v: got %q, want %q", now, got, want)
		}
	}
}
