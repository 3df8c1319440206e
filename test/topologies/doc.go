// Package topologies explores who may write, in every topology of two or three clusters that a links
// file allows for one table. It runs the transitions of package linkrole, the leases and the witness of
// writelease, the jobs of handover and the findings of linkverdict. Only rows and nodes are left out.
//
// A step is one of these, and the exploration takes all orders of them up to a depth:
//
//   - a switchover, failover, failback or edit of a link, at any cluster, while any of the other clusters
//     and the witness are cut off from it. A job also ends after each of its writes, as if all its later
//     messages were lost, and may resume in a later step.
//   - one answer of a peer arrives.
//   - two leases' time passes, while a cluster may be cut off.
//   - a control plane elects a leader.
//
// The checkers are:
//
//   - writers: at no time do two clusters accept writes, unless the file says so, or an operator has
//     failed over under a best-effort fence.
//   - recovery: from each state, commands that Pegasus prints lead to a working table: with all clusters
//     up, and with each one lost for good.
package topologies
