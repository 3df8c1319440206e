// Package clienttest is an in-memory fake of a Pegasus cluster, for tests. Its meta servers and
// nodes listen on 127.0.0.1, speak the client protocol and store rows. It has no replicas, log or
// disk, but can inject faults: errors, lost connections, unanswered requests and leader changes.
//
//	cluster, err := clienttest.Start(clienttest.Options{})
//	defer cluster.Close()
//	err = cluster.CreateTable("users", 8)
//	c, err := client.Open(ctx, client.Options{Metas: cluster.Metas()})
//
// All methods are safe for concurrent use.
package clienttest
