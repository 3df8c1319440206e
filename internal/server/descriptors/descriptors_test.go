package descriptors

import (
	"testing"

	"github.com/pegasuskv/pegasus/internal/server/config"
)

func TestNothingIsPromisedTwice(t *testing.T) {
	for _, shape := range []func(*config.Server){
		func(*config.Server) {},
		func(c *config.Server) { c.Listen.HostPorts = "127.0.0.1:1" },
		func(c *config.Server) { c.Node.Roles = []string{config.RoleData} },
		func(c *config.Server) { c.Node.Roles = []string{config.RoleMeta} },
	} {
		cfg := config.DefaultServer()
		shape(&cfg)
		for _, limit := range []int{Least, 4096, 20_000, 65_536, 1 << 20} {
			b := Plan(cfg, limit)
			for _, replicas := range []int{0, b.MaxReplicas() / 2, b.MaxReplicas()} {
				used := b.DataFiles + b.Reserved + replicas*PerReplica
				for _, l := range cfg.Listeners() {
					if l.Name != "peer" {
						used += b.Connections(l.Name == "data", replicas)
					}
				}
				if used > limit {
					t.Errorf("roles %v with %d replicas use %d of %d", cfg.Node.Roles, replicas, used, limit)
				}
			}
		}
	}
}

func TestNeeded(t *testing.T) {
	const replicas = 1000
	want := 4096 + maxReserved + replicas*PerReplica + 2*10_000
	if got := Needed(config.DefaultServer(), replicas); got != want {
		t.Errorf("got %d, want %d", got, want)
	}
}
