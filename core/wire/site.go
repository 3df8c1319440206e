package wire

// The values of TableSite.State.
const (
	SiteUnlinked  = "unlinked"  // the table has never had a link
	SiteWriter    = "writer"    // it accepts writes, as its links were applied
	SitePromoted  = "promoted"  // it accepts writes since a switchover or failover
	SitePaused    = "paused"    // it is the writer, but is being drained or lacks its write lease
	SiteStandby   = "standby"   // it only receives
	SiteRedirects = "redirects" // another cluster has taken the table over
)
