package link

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestPairProtectsOnlyTablesWhoseLinksRun(t *testing.T) {
	for states, want := range map[[2]string]struct{ waits, troubled bool }{
		{"running", "running"}: {}, {"running", "seeding"}: {waits: true}, {"running", "gap"}: {true, true}, {"running", "paused"}: {true, true},
		{"waiting", "running"}: {waits: true}, {"failing", "running"}: {true, true}, {"paused", "running"}: {true, true},
		{"unreported", "running"}: {true, true},
	} {
		pair := &admin.Pair{InStep: true, Tables: []admin.PairTable{{Name: "t", Link: "t"}}}
		owner := &pairEnd{pair: pair, links: []admin.Link{{LinkPart: admin.LinkPart{Name: "t"}, Out: &admin.LinkSide{State: states[0]}}}}
		standby := &pairEnd{pair: pair, links: []admin.Link{{LinkPart: admin.LinkPart{Name: "t"}, In: &admin.LinkSide{State: states[1]}}}}
		if s := syncOf(owner, standby); s.pending != "" != want.waits || len(s.troubles) > 0 != want.troubled {
			t.Errorf("%s: %+v", states, s)
		}
	}
}

func TestAWaitingPairNamesARefusedTopic(t *testing.T) {
	pair := &admin.Pair{InStep: true, Tables: []admin.PairTable{{Name: "t", Link: "t", Unprotected: "it has no copy"}}}
	out := &admin.LinkSide{Worst: &admin.LinkReport{State: "failing", Why: "the partition limit is reached"}}
	s := syncOf(&pairEnd{pair: pair, links: []admin.Link{{LinkPart: admin.LinkPart{Name: "t"}, Out: out}}}, &pairEnd{pair: pair})
	if s.pending == "" || len(s.troubles) != 1 || !strings.Contains(s.troubles[0], out.Worst.Why) {
		t.Errorf("%+v", s)
	}
}

func TestAWaitingPairShowsBytesRateAndTime(t *testing.T) {
	pair := &admin.Pair{InStep: true, Tables: []admin.PairTable{{Name: "t", Link: "t"}, {Name: "u", Link: "u"}}}
	in := &admin.LinkSide{State: "seeding", Sync: admin.SyncProgress{Bytes: 1 << 30, TotalBytes: 4 << 30, BytesPerSecond: 10 << 20}}
	s := syncOf(&pairEnd{pair: pair}, &pairEnd{pair: pair, links: []admin.Link{{LinkPart: admin.LinkPart{Name: "t"}, In: in}}})
	if got := s.String(); got != "1.00 GiB of about 4.00 GiB, 10.0 MiB/s, 5m left; then 1 more table" || s.done != 0.25 {
		t.Errorf("%q, %+v", got, s)
	}
}

func TestAWaitingPairWeighsTablesByTheirBytes(t *testing.T) {
	pair, seen := &admin.Pair{Tables: []admin.PairTable{{Name: "t", Link: "t"}, {Name: "u", Link: "u"}}}, map[string]uint64{}
	big := &admin.LinkSide{State: "seeding", Partitions: 1, Sync: admin.SyncProgress{Bytes: 150, TotalBytes: 900}}
	for _, small := range []*admin.LinkSide{
		{State: "seeding", Partitions: 1, Sync: admin.SyncProgress{Bytes: 100, TotalBytes: 100}},
		{State: admin.LinkRunning, Partitions: 1},
	} {
		links := []admin.Link{{LinkPart: admin.LinkPart{Name: "t"}, In: big}, {LinkPart: admin.LinkPart{Name: "u"}, In: small}}
		s := syncOf(&pairEnd{pair: pair}, &pairEnd{pair: pair, links: links})
		if s.addFinished(seen); s.share() != 0.25 {
			t.Errorf("with a small table that is %s: %+v", small.State, s)
		}
	}
}
