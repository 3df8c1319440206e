package config

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestAuto(t *testing.T) {
	const numbers = smallest + "limits: {background_percent: 10}\nbackup: {bytes_per_second: 0}\nload: {bytes_per_second: 32MiB}\n"
	fixed, _, err := load(t, numbers)
	if err != nil || fixed.Limits.BackgroundPercent != 10 || fixed.Backup.BytesPerSecond != 0 || fixed.Load.BytesPerSecond != 32<<20 {
		t.Fatalf("%+v: %v", fixed, err)
	}
	if again, _, err := load(t, string(Marshal(fixed, DefaultServer()))); err != nil || again.Limits != fixed.Limits || again.Load != fixed.Load {
		t.Errorf("explicit values were lost in a file: %+v: %v", again, err)
	}

	t.Setenv("PEGASUS_BACKUP_BYTES_PER_SECOND", "auto")
	auto, _, err := load(t, strings.Replace(numbers, "32MiB", "auto", 1), "--limits.background_percent=auto")
	if err := errors.Join(err, auto.Validate()); err != nil {
		t.Fatal(err)
	}
	if auto.Limits.BackgroundPercent != Auto || auto.Backup.BytesPerSecond != Auto || auto.Load.BytesPerSecond != Auto {
		t.Errorf("%+v", auto)
	}
	_, changed, needRestart := fixed.Reload(auto)
	if !slices.Equal(changed, []string{"load.bytes_per_second", "backup.bytes_per_second"}) || !slices.Equal(needRestart, []string{"limits.background_percent"}) {
		t.Errorf("changed %v, need a restart %v", changed, needRestart)
	}
}

func TestDerivedSizesTakeAuto(t *testing.T) {
	cfg, _, err := load(t, smallest+"storage: {memory_bytes: 1GiB, cache_bytes: auto, compactions: auto}\n", "--storage.memory_bytes=auto")
	if err := errors.Join(err, cfg.Validate()); err != nil || cfg.Storage != DefaultServer().Storage {
		t.Errorf("%+v: %v", cfg.Storage, err)
	}
}

func TestAutoChangesNoOtherValue(t *testing.T) {
	for _, text := range []string{"export: {bytes_per_second: auto}", "snapshot: {bytes_per_second: 0}", "load: {bytes_per_second: 0}", "limits: {background_percent: 0}", "limits: {background_percent: -1}"} {
		if cfg, _, err := load(t, smallest+text); err == nil && cfg.Validate() == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

func TestErrorsOfferAutoWhereItIsAllowed(t *testing.T) {
	for text, offered := range map[string]bool{
		"snapshot: {bytes_per_second: -1}": true,
		"backup: {bytes_per_second: fast}": true,
		"load: {parallel: 65}":             true,
		"load: {parallel: many}":           true,
		"snapshot: {parallel: 65}":         false,
		"snapshot: {parallel: many}":       false,
	} {
		cfg, _, err := load(t, smallest+text)
		if err == nil {
			err = cfg.Validate()
		}
		if err == nil || strings.Contains(err.Error(), "auto is also allowed") != offered {
			t.Errorf("%s: %v", text, err)
		}
	}
}
