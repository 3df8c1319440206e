package config

import "testing"

func TestDerivedSizesFitTheBudget(t *testing.T) {
	for machine := Size(128 << 20); machine <= 2<<40; machine *= 2 {
		for _, cores := range []int{1, 2, 64} {
			s := DefaultServer()
			s.Storage = s.Storage.sized(machine, cores)
			var found complaints
			found.checkTags(s.Storage)
			if err := found.err(); err != nil {
				t.Errorf("%s, %d cores: %v", machine, cores, err)
			}
			if got := s.Storage; got.MemoryBytes != max(machine/2, minMemoryBytes) || got.ResidentBytes() > got.MemoryBytes/5*4 {
				t.Errorf("%s, %d cores: %s of a budget of %s", machine, cores, got.ResidentBytes(), got.MemoryBytes)
			}
		}
	}
}

func TestExplicitSizesAreKept(t *testing.T) {
	set := Storage{MemoryBytes: 1 << 30, CacheBytes: 4 << 30, MemtableBytes: 16 << 20, LogMemtableBytes: 4 << 20, LogCacheBytes: 1 << 20, Compactions: 7}
	if got := set.sized(64<<30, 8); got != set {
		t.Errorf("got %+v", got)
	}
	if got := (Storage{MemoryBytes: 8 << 30}).sized(64<<30, 8); got.CacheBytes != 3<<30 {
		t.Errorf("a budget of 8GiB gives a cache of %s", got.CacheBytes)
	}
}

func TestMachineMemory(t *testing.T) {
	if bytes, err := MachineMemory(); err != nil || bytes < 64<<20 || bytes > 1<<50 {
		t.Errorf("%d bytes, %v", bytes, err)
	}
}

func TestNodesOnThisMachine(t *testing.T) {
	for peers, want := range map[[3]string]int{
		{"a:1", "b:1", "c:1"}:                         1,
		{"a:1", "a:2", "c:1"}:                         2,
		{"127.0.0.1:1", "127.0.0.2:1", "localhost:3"}: 3,
		{"bad", "worse", ""}:                          1,
	} {
		var s Server
		s.Node.ID = 1
		s.Meta.Members = []Member{{ID: 1, Peer: peers[0]}, {ID: 2, Peer: peers[1]}, {ID: 3, Peer: peers[2]}}
		if got := s.NodesOnThisMachine(); got != want {
			t.Errorf("%v: %d nodes, want %d", peers, got, want)
		}
	}
}

func TestLoadParallel(t *testing.T) {
	for _, row := range []struct {
		budget      Size
		cores, want int
	}{{256 << 20, 16, 1}, {3 << 30, 16, 3}, {16 << 30, 2, 2}, {64 << 30, 32, 8}} {
		if got := loadParallel(row.budget, row.cores); got != row.want {
			t.Errorf("%+v: got %d", row, got)
		}
	}
	if got := (Server{Load: Loads{Parallel: 20}}).LoadParallel(); got != 20 {
		t.Errorf("a configured 20 became %d", got)
	}
}
