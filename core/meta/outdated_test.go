package meta

import (
	"testing"
	"time"
)

func TestTableIsOutdatedUntilItsLeadersHaveHeard(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.command(cmd("create t 4 3"))
	c.step(10 * time.Second)
	l := c.leader().lead
	outdated := l.rolesOf(l.state.tableByName("t").ID).Outdated
	if outdated() {
		t.Fatal("outdated at rest")
	}
	if l.tables++; !outdated() {
		t.Error("not outdated before any node has the new list")
	}
	if c.step(5 * time.Second); outdated() {
		t.Error("still outdated after several heartbeats")
	}
}
