// Package placement decides which node holds which replica and who leads. It is pure: a Topology and Rules go in, operators and
// steps come out. It has no clock, no randomness and no memory; equal input gives equal output.
//
// An Operator is a plan for one partition, a Step its atom. Plan proposes operators for partitions that have none; Next says what an
// operator in progress needs now, judged anew from the topology each time, so an operator survives the death of whoever drove it.
//
// What is promised, for every topology:
//
//	(O1) A step changes a configuration by one member.
//	(O2) No step leaves fewer healthy voters than a majority of the voters that it leaves. A leader is moved before it is removed.
//	(O3) A node that holds a member of a partition, lost or not, is never given another one. A lost member is removed first.
//	(O4) A partition has at most one operator. A node takes in at most Rules.MaxIncoming replicas at once.
//	(O5) Steps of balance strictly lower (rack crowding, spread within the table, spread over all tables), compared in this order;
//	     so a topology that nothing else changes comes to rest.
//	     Leaders are moved only where two nodes differ by more than Rules.LeaderSlack: an even cluster moves nothing.
//	(O6) Nothing is balanced while a node is silent or a partition waits for repair.
//	(O7) A replica is planned only for a node that has the disk space for it and for those already on their way.
//
// The caller owes: members as the newest applied configuration has them, member numbers that are never given out twice
// (Partition.NextMember), and steps that are handed to the leader guarded by the index of the configuration they were judged by.
package placement
