// Package linkverdict turns what the clusters of a table report about its links into findings. It asks
// nobody and reads no clock. Commands, the console and the metrics choose which findings they show,
// and add no rules.
//
// # Invariants
//
// (linkverdict.J1) Each state has one row in States. A state without a row, as from a newer release,
// blocks its link, proves no copy and allows no failover.
//
// (linkverdict.J2) Writers are counted over all clusters of a table, so a link is not at fault because
// neither of its ends writes. "No writer" needs the role of every cluster.
//
// (linkverdict.J3) A cluster that was asked and has not answered is a finding. One that was not asked
// is none: its role is then what a peer has heard from it, or unknown.
package linkverdict
