// Package links is the control plane's volatile state of links, and its requests to remote clusters and
// witnesses. Package linkrole decides the transitions of a link, and package meta stores them.
//
// A Leader lasts for one leadership. It reads the durable rows and the heartbeats through an Env, and
// the control plane's lock guards it. Its parts are:
//
//	Monitor       lag, retention and consistent points of links and streams
//	Leases        the write leases of links with a strict fence (meta.M9)
//	Witnesses     reports to witnesses, and automatic failovers
//	StartupFence  linked tables that stay read-only after a cluster start
//
// A Service and the Redirects outlive leaderships. Their loops send requests without the lock, and
// reach the current Leader only through a Host.
package links
