package replica

import "errors"

// ErrLoading: a write with YieldToLoads met a bulk load. Nothing was done.
var ErrLoading = errors.New("a bulk load into the table is running")

// loading reports whether a load is between its start, applied or only proposed, and its ingest. The
// caller holds mu.
func (p *proposer) loading() bool {
	_, active := p.g.ActiveLoad() // a start is applied before it leaves p.starts
	return active || p.starts.count > 0
}
