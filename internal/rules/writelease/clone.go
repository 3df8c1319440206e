package writelease

// Clone returns an independent copy of the witness, for a search through its states.
func (a *Arbiter) Clone() *Arbiter {
	c, ledger := *a, *a.ledger
	c.ledger = &ledger
	ledger.Links = map[string]*Record{}
	c.statuses = map[string]*[2]clusterStatus{}
	for key, r := range a.ledger.Links {
		ledger.Links[key] = new(*r)
	}
	for key, p := range a.statuses {
		c.statuses[key] = new(*p)
	}
	return &c
}
