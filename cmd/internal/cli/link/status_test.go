package link

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestTheListOfLinksShowsTheProgressOfASync(t *testing.T) {
	in := &admin.LinkSide{State: "seeding", Sync: admin.SyncProgress{Bytes: 1 << 30, TotalBytes: 4 << 30, BytesPerSecond: 10 << 20}}
	note := statusList{{LinkPart: admin.LinkPart{Name: "t", Remote: "paris"}, In: in}}.Table().Note
	if want := "t from paris: copied 1.00 GiB of about 4.00 GiB, 10.0 MiB/s, 5m left"; !strings.Contains(note, want) {
		t.Errorf("got %q, want %q", note, want)
	}
}
