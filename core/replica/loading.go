package replica

// Loading reports whether a load is between its start and its ingest. On a leader that includes a
// start that is proposed and not applied yet. A Write's Evaluate may call it.
func (g *Group) Loading() bool {
	g.prop.mu.Lock()
	starting := g.prop.starts.count > 0
	g.prop.mu.Unlock()
	_, active := g.ActiveLoad() // second: a start is applied before it stops counting
	return starting || active
}
