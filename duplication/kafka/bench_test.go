package kafka

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
)

// BenchmarkEncode makes produce requests of a few records of some 300 bytes, half of which are random.
func BenchmarkEncode(b *testing.B) {
	rnd := rand.NewChaCha8([32]byte{1})
	for _, count := range []int{1, 8, 256} {
		records := make([]message, count)
		for i := range records {
			records[i].value = make([]byte, 320)
			rnd.Read(records[i].value[160:])
		}
		for _, codec := range []kafka.Compression{0, kafka.Snappy, kafka.Lz4, kafka.Zstd} {
			b.Run(fmt.Sprintf("records=%d/codec=%d", count, codec), func(b *testing.B) {
				b.ReportAllocs()
				size := 0
				for b.Loop() {
					data, err := encode(records, codec, time.Now())
					if err != nil {
						b.Fatal(err)
					}
					size = len(data)
				}
				b.ReportMetric(float64(size), "bytes")
			})
		}
	}
}
