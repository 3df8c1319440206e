package links

import (
	"fmt"
	"math"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// This file handles a link whose source has lost history, at both of its control planes.

// RenewStreams moves all streams of a link's table past q.Generation, in which the link's target has found a rollback. Log
// archives are included, because they have forked as well. Repeating the request changes nothing.
func (tx *Tx) RenewStreams(name string, q *admin.Renew) error {
	k, err := tx.LinkNamed(name)
	if err != nil {
		return err
	}
	old := tx.Tables[k.TableID]
	switch {
	case old == nil || k.Stream == nil:
		return fmt.Errorf("link %q publishes nothing at this cluster: run the command at its source", name)
	case int64(q.Generation) > min(tx.now.Unix()+maxGenerationLead, math.MaxUint32-2):
		return invalid("generation %d is more than a day ahead of this cluster's clock", q.Generation)
	case !slices.ContainsFunc(old.Streams, func(s metaapi.Stream) bool {
		return s.Name == k.Stream.Name && s.Generation <= q.Generation
	}):
		return nil // the link's stream is past that generation already
	}
	e := tx.editLinks()
	e.lastNumber = max(e.lastNumber, q.Generation)
	t := *old
	t.Streams = slices.Clone(old.Streams)
	for i := range t.Streams {
		if t.Streams[i].Feed == nil { // only an operator may make a feed skip
			t.Streams[i].Generation = uint32(e.nextNumber())
		}
	}
	e.stage([]*metaapi.Table{&t})
	tx.log.Warn("table was rolled back and restarts its streams; if it has a log archive, take a new backup",
		"table", t.Name, "reported_by", k.Remote)
	return nil
}

// maxGenerationLead is how far, in seconds, a reported generation may be ahead of the clock that
// generations follow. It keeps a wrong request from using up the numbers.
const maxGenerationLead = 24 * 60 * 60
