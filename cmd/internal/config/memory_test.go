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
