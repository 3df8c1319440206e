package keys

import (
	"encoding/binary"
	"hash/crc64"
)

// The checksum is the catalogue's CRC-64/NVME: reflected, polynomial 0xad93d23594c93659, all ones at
// start and end. crcTables[n][b] is the effect of a byte b that n more bytes follow.
var crcTables = func() (t [8]crc64.Table) {
	t[0] = *crc64.MakeTable(0x9a6c9329ac4bc9b5)
	for n := 1; n < len(t); n++ {
		for b, crc := range t[n-1] {
			t[n][b] = t[0][byte(crc)] ^ crc>>8
		}
	}
	return t
}()

// Hash is the hash by which rows are spread over partitions.
func Hash(data []byte) uint64 {
	// Package crc64 takes eight bytes at a time only from 2 KiB on, far above the size of a key.
	crc, t := ^uint64(0), &crcTables
	for ; len(data) >= 8; data = data[8:] {
		crc ^= binary.LittleEndian.Uint64(data)
		crc = t[7][byte(crc)] ^ t[6][byte(crc>>8)] ^ t[5][byte(crc>>16)] ^ t[4][byte(crc>>24)] ^
			t[3][byte(crc>>32)] ^ t[2][byte(crc>>40)] ^ t[1][byte(crc>>48)] ^ t[0][crc>>56]
	}
	for _, b := range data {
		crc = t[0][byte(crc)^b] ^ crc>>8
	}
	return ^crc
}
