// Command overload asks more of a cluster of real processes than it can carry, and checks what it promises for that:
//
//	(O1) Whatever is refused is refused with ERR_BUSY or ERR_CAPACITY_EXCEEDED, at once; nothing is silently dropped.
//	(O2) What is let in is answered about as fast as under the load that the cluster carries: p99 in the nodes, from arrival to answer, is at
//	     most three times of that (or two seconds where that is less: such a machine is busy with something else). The longest time that the
//	     machine took for a synced byte meanwhile comes on top.
//	(O3) Memory stays below a bound, whatever clients do: ten times the load, one key that all write, a thousand clients that do not read
//	     their answers, reads of everything, values that are too large.
//	(O4) Those who are not part of it are served meanwhile, and afterwards all is as before.
//
// The load is made in this process, which is why it is a program as well as a test: built without the race detector, it can make more of it
// than three nodes on the same machine carry. It speaks the clients' protocol through package rpc without the SDK, whose repetitions would hide
// what the servers answer.
package main
