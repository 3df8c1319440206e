package replica

// scrub reads everything that the replica needs to start again.
func (g *Group) scrub(wait func(bytes int) error) error { return g.opened.Load().Scrub(wait) }
