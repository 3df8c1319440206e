// Command overload overloads a cluster of real processes, and checks the invariants below.
//
// It is a program as well as a test because, built without the race detector, it can generate more
// load than three nodes on the same machine can serve. It uses package rpc directly, since the
// SDK's retries would hide the servers' responses.
//
// # Invariants
//
// (overload.O1) Excess requests are rejected at once with ERR_BUSY or ERR_CAPACITY_EXCEEDED. None
// is silently dropped.
//
// (overload.O2) Admitted requests stay fast. The server-side p99 is at most three times that under
// a sustainable load, or two seconds if that is more, plus the machine's slowest sync during the
// run.
//
// (overload.O3) Memory stays bounded under ten times the load, one hot key, a thousand clients that
// do not read responses, reads of everything, and oversized values.
//
// (overload.O4) Other clients are still served, and the cluster recovers fully afterwards.
package main
