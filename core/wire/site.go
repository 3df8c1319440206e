package wire

import (
	"hash/crc32"
	"slices"
)

// The values of TableSite.State.
const (
	SiteUnlinked  = "unlinked"  // the table has never had a link
	SiteWriter    = "writer"    // it accepts writes, as its links were applied
	SitePromoted  = "promoted"  // it accepts writes since a switchover or failover
	SitePaused    = "paused"    // it is the writer, but is being drained or lacks its write lease
	SiteStandby   = "standby"   // it only receives
	SiteRedirects = "redirects" // another cluster has taken the table over
)

// FirstAlias is above the id of every table.
const FirstAlias = 1 << 30

// TableAlias returns a second id of a linked table, which is the same at every site.
//
// The Java client repeats a request with the table id that it began with, at the nodes of a newer
// route. At another site that id may be another table's, so routes for requests with header version 1
// carry the alias. Other clients take the new id, and some cannot encode one this large.
func TableAlias(name string) int32 {
	return FirstAlias | int32(crc32.ChecksumIEEE([]byte(name))%FirstAlias)
}

// UseAlias replaces the table id of a route with its alias, unless that is 0. It copies Partitions.
func (r *QueryCfgResponse) UseAlias(alias int32) {
	if alias == 0 {
		return
	}
	r.AppID, r.Partitions = alias, slices.Clone(r.Partitions)
	for i := range r.Partitions {
		r.Partitions[i].PID.Table = alias
	}
}
