package pairing

import "github.com/pegasuskv/pegasus/internal/admin"

// Expander turns a pair into ordinary links and feeds. Only the duplication feature can read their
// configuration. The control plane calls it under its lock, so it must not use the network.
type Expander interface {
	// Link returns this cluster's part of a table's link. old is the part that it replaces, or nil.
	Link(pair *admin.PairPart, q LinkOrder, old *admin.LinkPart) (admin.LinkPart, error)
	// Feed returns this cluster's copy of a feed that either cluster has defined, for a table with so many
	// partitions. old is the feed of that name here, or nil. Each cluster publishes to a topic of its own.
	Feed(pair *admin.PairPart, feed admin.FeedPart, partitions int32, old *admin.FeedPart) (admin.FeedPart, error)
}

// LinkOrder describes the link that a table needs.
type LinkOrder struct {
	Name, Table string
	// Route has no topics if neither cluster has the link yet.
	Route     admin.LinkRouting
	PeerTable admin.TableCopy // the table at the remote cluster
	// WritesAtPeer is set if the link would let this cluster write, and the writes are at the remote one, as after a rebuild.
	WritesAtPeer bool
}
