package feedverify

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestScratchKeepsTheLastValueOfEachKeyAcrossBatches(t *testing.T) {
	s, err := openScratch(t.TempDir())
	testenv.Must(t, err)
	defer func() { testenv.Must(t, s.close()) }()
	count := testenv.Soak(40_000, 3_000_000)
	key := func(i int) []byte { return keys.Encode(fmt.Appendf(nil, "user%020d", i*7919%count), nil) }
	for round := range uint32(2) {
		for i := range count {
			if s.put(key(i), mutation.Value{ExpireTS: round, Data: summaryOf(nil)}); s.batch.Bytes() > scratchBatchBytes {
				t.Fatalf("%d bytes are held in memory", s.batch.Bytes())
			}
		}
	}
	s.delete(key(1))
	var last []byte
	found := 0
	testenv.Must(t, s.each(func(k []byte, v *mutation.Value) error {
		if v.ExpireTS != 1 || bytes.Compare(last, k) >= 0 {
			return fmt.Errorf("after %q comes %q of round %d", last, k, v.ExpireTS)
		}
		last, found = append(last[:0], k...), found+1
		return nil
	}))
	if found != count-1 {
		t.Errorf("%d keys, want %d", found, count-1)
	}
}
