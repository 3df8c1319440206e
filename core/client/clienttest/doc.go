// Package clienttest provides an in-memory fake of a Pegasus cluster, for testing code that uses
// package [github.com/pegasuskv/pegasus/core/client]. Its meta servers and nodes listen on
// 127.0.0.1, speak the client protocol and store rows.
//
//	cluster, err := clienttest.Start(clienttest.Options{})
//	defer cluster.Close()
//	err = cluster.CreateTable("users", 8)
//	c, err := client.Open(ctx, client.Options{Metas: cluster.Metas()})
//
// # Injecting faults
//
// [Cluster.SetFault] injects errors, delays, lost connections and unanswered requests.
// [Cluster.StopNode], [Cluster.MoveLeader] and [Cluster.Split] change the cluster under a client.
//
// # Differences from a real cluster
//
// It evaluates requests with the code of a real node, and so has its results and default limits.
// The fake has no replicas, log, disk, TLS or access control, and never elects a leader by itself.
// Any node serves a stale read, with the newest rows.
// It stores table settings but does not apply them, and accepts any positive partition count.
package clienttest
