package replica

// mayLead reports whether this member may campaign, or take over a leadership.
func (g *Group) mayLead() bool { return !g.ingest.stuck() }
