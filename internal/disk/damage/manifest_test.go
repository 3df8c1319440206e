package damage

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/record"
)

func TestDamagedManifestIsNotTorn(t *testing.T) {
	var file bytes.Buffer
	var last int
	w := record.NewWriter(&file)
	for _, size := range []int{manifestBlockBytes - 10, 100, 700} {
		last = file.Len()
		if _, err := w.WriteRecord(bytes.Repeat([]byte{0x81}, size)); err != nil {
			t.Fatal(err)
		}
	}
	opens := func(data []byte) bool { at := firstBadChunk(data); return at >= len(data) || isTorn(data, at) }
	for at := manifestBlockBytes; at < file.Len(); at++ {
		data := bytes.Clone(file.Bytes())
		if !opens(data[:at]) {
			t.Errorf("a file that ends at %d is refused", at)
		}
		if data[at] ^= 0x10; opens(data) {
			t.Errorf("a bit of byte %d passes", at)
		}
		if clear(data[at:]); (at == last || at%sectorBytes == 0) && !opens(data) {
			t.Errorf("a file that is unwritten from %d is refused", at)
		}
	}
}
