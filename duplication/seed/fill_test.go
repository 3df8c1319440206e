package seed

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/stream"
)

func TestOnlyAFirstMergeFromAnEmptySourceSkipsItsComparison(t *testing.T) {
	for name, change := range map[string]func(*seeder){
		"":               func(*seeder) {},
		"it has rows":    func(s *seeder) { s.lineage.source.Fillable = false },
		"a resync":       func(s *seeder) { s.record.First = false },
		"replace":        func(s *seeder) { s.opts.Existing = Replace },
		"a failback":     func(s *seeder) { s.rollbackOrigin = 1 },
		"a lost history": func(s *seeder) { s.lineage.sourceLostHistory = true },
	} {
		s := &seeder{
			opts: Options{Existing: Merge}, record: stream.Seeding{First: true},
			lineage: &lineage{source: &export.Header{Cluster: 2, Fillable: true}, holderHeads: []*export.Header{{Cluster: 1}}},
		}
		if change(s); s.bringsNothing() != (name == "") {
			t.Errorf("%q: skips: %t", name, s.bringsNothing())
		}
	}
}
