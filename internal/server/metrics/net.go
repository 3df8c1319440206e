package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/transport"
)

var (
	peerConnected = gauge("pegasus_peer_connected", "1 while the raft connection to a node is up.", "node")
	peerQueued    = gauge("pegasus_peer_queued_bytes", "Bytes of raft messages queued for a node.", "node")
	peerSent      = counter("pegasus_peer_sent_bytes_total", "Bytes of raft messages sent to a node.", "node")
	peerMessages  = counter("pegasus_peer_sent_messages_total", "Raft messages sent to a node.", "node")
	peerDropped   = counter("pegasus_peer_dropped_messages_total", "Raft messages to a node that were dropped. Raft retransmits them.", "node")
	peerReceived  = counter("pegasus_peer_received_bytes_total", "Bytes of raft messages received from a node.", "node")
	peerFailed    = counter("pegasus_peer_failed_dials_total", "Failed attempts to connect to a node.", "node")
	peerBroken    = counter("pegasus_peer_broken_streams_total", "Established connections to a node that were lost.", "node")
)

// Peers shows the connections to other nodes.
func Peers(stats func() []transport.PeerStats) prometheus.Collector {
	return collector{
		metrics: []metric{peerConnected, peerQueued, peerSent, peerMessages, peerDropped, peerReceived, peerFailed, peerBroken},
		collect: func(ch chan<- prometheus.Metric) {
			for _, p := range stats() {
				collectPeer(ch, p, strconv.FormatUint(uint64(p.Node), 10))
			}
		},
	}
}

func collectPeer(ch chan<- prometheus.Metric, p transport.PeerStats, node string) {
	send(ch, peerConnected, oneIf(p.Connected), node)
	send(ch, peerQueued, p.QueuedBytes, node)
	send(ch, peerSent, p.SentBytes, node)
	send(ch, peerMessages, p.SentMessages, node)
	send(ch, peerDropped, p.DroppedMessages, node)
	send(ch, peerReceived, p.ReceivedBytes, node)
	send(ch, peerFailed, p.FailedDials, node)
	send(ch, peerBroken, p.Broken, node)
}

var crossSiteSent = counter("pegasus_cross_site_sent_bytes_total", "Bytes sent to a data node whose site label differs from this node's. The kind is raft or snapshot.", "node", "to_site", "kind")

// CrossSite shows the traffic that leaves the site own.
func CrossSite(stats func() []transport.PeerStats, own string, siteOf func(keys.NodeID) string) prometheus.Collector {
	return collector{
		metrics: []metric{crossSiteSent},
		collect: func(ch chan<- prometheus.Metric) {
			for _, p := range stats() {
				if site := siteOf(p.Node); own != "" && site != "" && site != own {
					node := strconv.FormatUint(uint64(p.Node), 10)
					send(ch, crossSiteSent, p.SentBytes, node, site, "raft")
					send(ch, crossSiteSent, p.SentSnapshotBytes, node, site, "snapshot")
				}
			}
		},
	}
}

var (
	connections     = gauge("pegasus_connections", "Open connections of a listener.", "listener")
	connectionLimit = gauge("pegasus_connection_limit", "Connections at which a listener refuses new clients: limits.connections, or less for lack of file descriptors.", "listener")
	requests        = counter("pegasus_frames_total", "Client protocol requests read by a listener.", "listener")
	refused         = counter("pegasus_refused_connections_total", "Connections that a listener rejected, at its connection limit or for an unknown protocol.", "listener")
	outstanding     = gauge("pegasus_outstanding_bytes", "Bytes of unanswered requests and unsent responses.", "listener")
)

// Listeners shows the listeners for clients: stats has those of each by its name: meta, host_ports or data.
func Listeners(stats func() map[string]rpc.Stats) prometheus.Collector {
	return collector{
		metrics: []metric{connections, connectionLimit, requests, refused, outstanding},
		collect: func(ch chan<- prometheus.Metric) {
			for name, s := range stats() {
				send(ch, connections, s.Conns, name)
				send(ch, connectionLimit, s.MaxConns, name)
				send(ch, requests, s.Requests, name)
				send(ch, refused, s.RefusedConns, name)
				send(ch, outstanding, s.OutstandingBytes, name)
			}
		},
	}
}
