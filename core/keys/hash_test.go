package keys

import (
	"hash/crc64"
	"math/rand/v2"
	"testing"
)

func TestHashEqualsTheStandardLibrary(t *testing.T) {
	data, table := make([]byte, 100), crc64.MakeTable(0x9a6c9329ac4bc9b5)
	rand.NewChaCha8([32]byte{}).Read(data)
	for n := range data {
		if got, want := Hash(data[:n]), crc64.Checksum(data[:n], table); got != want {
			t.Errorf("%d bytes: %x, want %x", n, got, want)
		}
	}
}
