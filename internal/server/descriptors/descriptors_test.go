package descriptors

import (
	"testing"

	"github.com/pegasuskv/pegasus/internal/services/config"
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

func TestDataFiles(t *testing.T) {
	for _, row := range []struct {
		configured, limit int
		memory            config.Size
		want              int
	}{
		{0, Least, 16 << 30, Least / 4},
		{0, 65_536, 16 << 30, 4096},
		{0, 200_000, 16 << 30, 50_000},
		{0, 1 << 20, 16 << 30, 65_536},
		{0, 1 << 20, 256 << 20, 4096},
		{1000, 1 << 20, 16 << 30, 1000},
		{100_000, 1 << 20, 256 << 20, 100_000},
	} {
		cfg := config.DefaultServer()
		cfg.Storage.TableCacheFiles, cfg.Storage.MemoryBytes = row.configured, row.memory
		if got := Plan(cfg, row.limit).DataFiles; got != row.want {
			t.Errorf("%+v: got %d", row, got)
		}
	}
}
