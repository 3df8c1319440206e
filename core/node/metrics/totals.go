package metrics

// Traffic is what a replica has answered so far, of reads or of writes.
type Traffic struct{ Calls, Bytes int64 }

// Totals sums up all kinds of call.
func (r *Replica) Totals() (reads, writes Traffic) {
	for op := range opCount {
		s, sum := &r.ops[op], &reads
		if op.Write() {
			sum = &writes
		}
		if s.latency.Load() != nil {
			counts := s.total()
			sum.Calls += int64(counts.total())
			sum.Bytes += s.bytes.Load()
		}
	}
	return reads, writes
}
