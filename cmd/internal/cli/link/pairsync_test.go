package link

import (
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestPairProtectsOnlyTablesWhoseLinksRun(t *testing.T) {
	for state, want := range map[string]struct{ waits, troubled bool }{
		"running": {}, "seeding": {waits: true}, "gap": {true, true}, "paused": {true, true},
	} {
		pair := &admin.Pair{InStep: true, Tables: []admin.PairTable{{Name: "t", Link: "t"}}}
		standby := &pairEnd{pair: pair, links: []admin.Link{{LinkPart: admin.LinkPart{Name: "t"}, In: &admin.LinkSide{State: state}}}}
		if s := syncOf(&pairEnd{pair: pair}, standby); s.pending != "" != want.waits || len(s.troubles) > 0 != want.troubled {
			t.Errorf("%s: %+v", state, s)
		}
	}
}
