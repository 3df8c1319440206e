// Package links is the control plane's part for links, change feeds and the pair. It validates and stages their
// rows, keeps their volatile state, and sends the requests to remote clusters and witnesses. Packages linkrole and
// pairing decide the transitions.
//
// A Leader lasts for one leadership. It reads the durable rows and the heartbeats through an Env, and
// the control plane's lock guards it. Its parts are:
//
//	Monitor       lag, retention and consistent points of links and streams
//	Leases        the write leases of links with a strict fence (meta.M9)
//	Witnesses     reports to witnesses, and automatic failovers
//	StartupFence  linked tables that stay read-only after a cluster start
//	PairWatch     the catalog of the pair's other cluster
//
// A Tx is a Leader during one command. It stages rows through a Write, and so changes a link together with the
// streams of the link's table (meta.M8).
//
// A Service and the Redirects outlive leaderships. Their loops send requests without the lock, and
// reach the current Leader only through a Host.
package links
