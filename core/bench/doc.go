// Package bench generates load on a key-value store, and reports throughput and latency. Any store
// can be measured through a Driver; Pegasus returns the one for a Pegasus table.
//
// This package is not meant for applications, which use package core/client.
//
// By default the load is a closed loop: each of Options.Clients goroutines sends an operation when
// its previous one is answered. A stall then shows as one slow operation per client and a drop in
// throughput. With Options.Rate, operations are scheduled at a fixed rate, and latency includes the
// time that they queue during a stall.
//
// # Invariants
//
// (bench.B1) Each operation is counted once, under its kind or under the kind of its error.
//
// (bench.B2) Operations that end during the warm-up are not counted.
//
// (bench.B3) The same Options.Seed gives each client the same sequence of operations.
//
// (bench.B4) With a rate, latency is measured from the scheduled time, even if no client was free.
package bench
