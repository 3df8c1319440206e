package sim

import (
	"time"
)

// hungDisk stops the log of a node, which then hands over its leaderships (replica.P10).
func hungDisk(c *Cluster) (func(), bool) {
	n := c.pick(func(n *Node) bool { return running(n) && !n.Process.hung })
	if n == nil {
		return nil, false
	}
	p := n.Process
	c.W.Trace.Printf("disk of node %d hangs", n.ID)
	p.hang()
	return func() { p.hung = false }, true
}

func (p *Process) hang() {
	p.hung = true
	p.noticeSlowDisk(p.hangs)
}

func (p *Process) hangs() bool { return p.hung && !p.c.calm }

// noticeSlowDisk plays a server's disk watch, which takes one to three seconds.
func (p *Process) noticeSlowDisk(slow func() bool) {
	var look func()
	look = func() {
		if !slow() {
			p.host.SetSlowDir("", false)
			return
		}
		p.host.SetSlowDir(rootDir, true)
		p.Later(time.Second, look)
	}
	p.Later(p.c.W.Between(time.Second, 3*time.Second), look)
}
