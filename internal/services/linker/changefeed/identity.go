package changefeed

import "github.com/pegasuskv/pegasus/duplication/kafka"

// Identity tells a feed's own messages from those of other feeds that, by mistake, share its topic.
type Identity struct {
	Cluster     uint8
	ClusterUUID string
	Table       int32
	// Unnamed is metaapi.Stream.UnnamedGeneration. A generation is the time in seconds at which it began.
	Unnamed uint32
}

// Publisher is who has written a message.
type Publisher int

// The outcomes of Codec.Publisher.
const (
	ThisFeed   Publisher = iota // or no feed at all: then no other table has the row
	OtherTable                  // of this cluster or another
	// UnknownFeed has written it below cluster version 3. That is another feed, or this one in a
	// generation that it does not remember.
	UnknownFeed
	// Unattributed is a message from below cluster version 3 with this feed's names and generation.
	// Another cluster that got the same links file in the same second writes the very same fields.
	Unattributed
)

// Publisher judges a message by its origin header or, if it has none, by the source in its value.
func (c *Codec) Publisher(m *kafka.Message, id *Identity) Publisher {
	switch {
	case m.IsForeign(id.Cluster, id.ClusterUUID, id.Table):
		return OtherTable
	case m.Source.Cluster != 0:
		return ThisFeed
	case isResolved(m.Key), len(m.Value) == 0: // only events have a source
		return UnknownFeed
	}
	switch o, err := c.parse(m.Value); {
	case err != nil || o.Source == nil:
		return ThisFeed
	case o.Source.names == c.names && o.Source.Generation == id.Unnamed:
		return Unattributed
	}
	return UnknownFeed
}
