package meta

import (
	"fmt"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// Ten tables of 256 partitions on six nodes: what a step and a heartbeat cost the leader when nothing changes.
func BenchmarkIdle(b *testing.B) {
	c := newFakeCluster(b, 1, 6)
	c.step(3 * time.Second)
	for i := range 10 {
		c.command(cmd(fmt.Sprintf("create t%d 256 3", i)))
		c.step(10 * time.Second)
	}
	c.step(60 * time.Second)
	s := c.leader()
	b.Run("step", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			s.Step(c.now)
		}
	})
	b.Run("heartbeat", func(b *testing.B) {
		b.ReportAllocs()
		hb := c.heartbeat(c.nodes[1])
		for b.Loop() {
			hb.Number++
			s.Heartbeat(hb, func(*metaapi.HeartbeatReply, error) {})
		}
	})
	b.Run("query", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			c.query("t1")
		}
	})
	b.Run("plan", func(b *testing.B) {
		for b.Loop() {
			s.lead.balancer.planned = time.Time{}
			s.Step(c.now)
		}
	})
}
