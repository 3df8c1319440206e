package config

import (
	"strings"
	"testing"
)

func TestWarnings(t *testing.T) {
	for text, want := range map[string]string{
		"": "",
		"backup: {bytes_per_second: 0}\nstorage: {memory_bytes: 256MiB}": "",
		"snapshot: {bytes_per_second: -1}":                               "", // an error instead
		"export: {bytes_per_second: 64}":                                 "export.bytes_per_second: only 64 bytes",
		"backup: {bytes_per_second: 64}":                                 "backup.bytes_per_second: only 64 bytes",
		"storage: {scrub_bytes_per_second: -1}":                          "storage.scrub_bytes_per_second: -1 is negative",
		"storage: {memory_bytes: 40GiB}":                                 "more than the 8192MiB of this machine",
		"storage: {memory_bytes: 512MiB, cache_bytes: 2GiB}":             "512MiB is less than",
		"storage: {memory_bytes: 1GiB, memtable_bytes: 400MiB}":          "1GiB is less than",
	} {
		cfg, _, err := load(t, smallest+text)
		got := strings.Join(cfg.Warnings(8<<30), "\n")
		if err != nil || !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: warnings %q, want %q: %v", text, got, want, err)
		}
	}
}
