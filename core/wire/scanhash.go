package wire

// scanHashMark tells a ScanHash from the bare partition index that Apache Pegasus clients send.
const scanHashMark = 0x5343 << 48

// ScanHash is the partition hash of a request that scans a whole partition, for a client that
// believes the table to have count of them. Modulo count, a power of two, it is index.
func ScanHash(index, count int32) uint64 { return scanHashMark | uint64(count)<<24 | uint64(index) }

// ScanCount returns the count in a ScanHash, or 0 for any other hash.
func ScanCount(hash uint64) int32 {
	if hash>>48<<48 != scanHashMark {
		return 0
	}
	return int32(hash >> 24 & (1<<24 - 1))
}

// BookmarkBits is the width of PageResponse.Bookmark.
const BookmarkBits = 40

// Limits of a SELECT. The bytes are those of sort keys and values, give or take one row. They apply to
// the first rows, and again to the named ones behind those.
const (
	MaxSelectedRows  = 1 << 16
	MaxSelectedBytes = 16 << 20
)
