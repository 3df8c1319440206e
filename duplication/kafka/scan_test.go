package kafka

import (
	"testing"

	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestReadPassesOverSuccessors(t *testing.T) {
	_, c := fake(t, embedded.Options{})
	ensure(t, c, spec())
	s := run(t, c, 0, SinkOptions{})
	for i, table := range []int32{7, 7, 8, 7, 9, 3} { // generations 1 and 2 are of the lost table
		r := record(0, 1, 0, 10)
		r.Table, r.Generation, r.Prev.Generation = table, uint32(i+1), uint32(i+1)
		testenv.Must(t, publish(t, s, r))
	}
	src, own := c.Source(SourceOptions{Of: of(0), After: at(0), LastGeneration: 3}), 0
	offset, err := src.Locate(t.Context(), 0, 6)
	testenv.Must(t, err)
	for offset < 6 {
		records, next, err := src.Read(t.Context(), offset, 6)
		testenv.Must(t, err)
		offset, own = next, own+len(records)
	}
	if own != 2 {
		t.Errorf("read %d records, want 2", own)
	}
}
