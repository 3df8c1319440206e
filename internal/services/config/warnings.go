package config

import (
	"fmt"
	"strings"
)

// plausibleRate is the lowest rate that was probably meant: 1 TB takes half a year at it.
const plausibleRate Size = 64 << 10

// Warnings describes values that are valid but probably mistakes. They are no errors, because earlier
// releases started with them. machineBytes is the memory of the node's machine, 0 if it is not known.
func (s Server) Warnings(machineBytes uint64) (warnings []string) {
	warn := func(key, format string, args ...any) {
		warnings = append(warnings, key+": "+fmt.Sprintf(format, args...))
	}
	for _, f := range Fields(s) {
		switch rate, ok := f.value.Interface().(Size); {
		case !ok || !strings.HasSuffix(f.Key, "bytes_per_second") || rate == Auto:
		case rate < 0 && f.tag.Get("min") == "": // otherwise Validate rejects it
			warn(f.Key, "%s is negative, and counts as 0", rate)
		case rate > 0 && rate < plausibleRate:
			warn(f.Key, "only %d bytes per second: is a unit missing, as in 64MiB?", int64(rate))
		}
	}
	budget := s.Storage.MemoryBytes
	if machineBytes > 0 && budget > Size(machineBytes) {
		warn("storage.memory_bytes", "%s is more than the %dMiB of this machine: lower it, or write auto", budget, machineBytes>>20)
	}
	if need := s.Storage.Sized().ResidentBytes(); budget > 0 && need > budget {
		warn("storage.memory_bytes", "%s is less than the %dMiB that caches and memtables take: raise it, or write auto for "+
			"storage.cache_bytes, memtable_bytes, log_memtable_bytes and log_cache_bytes", budget, int64(need>>20))
	}
	return append(warnings, s.addressWarnings()...)
}
