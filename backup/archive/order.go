package archive

import (
	"errors"
	"hash/crc32"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// order checks that the records of a partition can be one log. It finds forks that no timeline tells,
// as in archives from before cluster version 3.
type order struct {
	epoch uint32
	term  uint64
	at    hlc.Timestamp

	known bool   // a record was accepted
	sum   uint32 // of its body
	// overlaps says that records which were accepted already are being passed over. The last accepted
	// one must then come again.
	overlaps bool
}

// check takes the next record of a run. seen compares its place with that of the last accepted one.
func (o *order) check(r *stream.Record, seen int) error {
	switch {
	case seen < 0:
		o.overlaps = o.known
		return nil
	case seen == 0:
		o.overlaps = false
		if o.known && o.sum != crc32.Checksum(r.Body, castagnoli) {
			return errors.New("differs from the one at its position in another segment")
		}
		return nil
	case o.overlaps:
		return errors.New("does not follow the records of another segment that its run overlaps")
	}
	if r.Epoch != o.epoch {
		*o = order{epoch: r.Epoch}
	}
	o.known, o.sum = true, crc32.Checksum(r.Body, castagnoli)
	if r.Kind != stream.KindEntry && r.Kind != stream.KindCut {
		return nil
	}
	h, err := mutation.ParseHeader(r.Body)
	if err != nil {
		return nil // its reader reports that
	}
	if h.Term < o.term || h.HLC < o.at {
		return errors.New("has an earlier term or timestamp than the one before it")
	}
	o.term, o.at = h.Term, h.HLC
	return nil
}
