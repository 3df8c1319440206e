package env

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

const ms = time.Millisecond

func TestParseReadsWhatANodeActsUpon(t *testing.T) {
	limit := 500 * ms
	got, err := Parse(map[string]string{
		DefaultTTL:          "86400",
		DenyClientRequest:   "reconfig*write",
		WriteThrottling:     "10K*delay*100,20K*reject*200",
		WriteThrottlingSize: "1M*reject*0",
		ReadThrottling:      "7*delay*5",
		ReadThrottlingSize:  "5*reject*1",
		BackupThrottling:    "10*reject*10",
		SlowQueryThreshold:  "20",
		IterationThreshold:  "500",
		ValidateHash:        "true",
		"business.info":     "ignored",
	})
	want := Table{
		DefaultTTLSeconds: 86400,
		Deny:              Deny{Writes: true},
		Write:             Throttle{Delay: Mark{true, 10000, 100 * ms}, Reject: Mark{true, 20000, 200 * ms}},
		WriteBytes:        Throttle{Reject: Mark{true, 1000000, 0}},
		Read:              Throttle{Delay: Mark{true, 7, 5 * ms}},
		ReadBytes:         Throttle{Reject: Mark{true, 5, 1 * ms}},
		Backup:            Throttle{Reject: Mark{true, 10, 10 * ms}},
		SlowQuery:         20 * ms,
		IterationTime:     &limit,
		ValidateHash:      true,
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("Parse:\n got %+v, %v\nwant %+v", got, err, want)
	}
}

// (E2) A pair that cannot be read is reported and counts as absent, all others take effect.
func TestParseKeepsWhatItCanRead(t *testing.T) {
	got, err := Parse(map[string]string{DefaultTTL: "60", ValidateHash: "yes", ReadThrottling: "1*delay"})
	if got != (Table{DefaultTTLSeconds: 60}) {
		t.Errorf("Parse kept %+v", got)
	}
	for _, key := range []string{ValidateHash, ReadThrottling} {
		if err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("Parse complains %v, which does not name %s", err, key)
		}
	}
}

func TestCheckFollowsTheRules(t *testing.T) {
	for _, c := range []struct {
		key        string
		good, evil []string
	}{
		{DefaultTTL, []string{"0", "2147483647"}, []string{"-1", "2147483648", "", "1s"}},
		{DenyClientRequest, []string{"timeout*all", "timeout*read", "reconfig*write"}, []string{"", "timeout", "*all", "timeout*", "timeout*all*", "deny*all"}},
		{
			WriteThrottling,
			[]string{"1*delay*0", "20K*reject*100", "3M*delay*1,4M*reject*2", "4M*reject*2,3M*delay*1", "0*reject*0"},
			[]string{"", "1*delay", "1*delay*1,2*delay*2", "-1*delay*1", "1*drop*1", "1K0*delay*1", "K*delay*1", "1*delay*-1", "1*delay*1,", "9223372036854775807K*delay*1"},
		},
		{SlowQueryThreshold, []string{"20", "100000"}, []string{"19", "x"}},
		{IterationThreshold, []string{"0", "30000"}, []string{"-1"}},
		{ValidateHash, []string{"true", "false"}, []string{"1", "TRUE", ""}},
		{"rocksdb.usage_scenario", []string{"normal", "prefer_write", "bulk_load"}, []string{"fast", ""}},
		{"rocksdb.checkpoint.reserve_min_count", []string{"1"}, []string{"0"}},
		{"rocksdb.checkpoint.reserve_time_seconds", []string{"0"}, []string{"-1"}},
		{"rocksdb.write_buffer_size", []string{"16777216", "536870912"}, []string{"16777215", "536870913"}},
		{"rocksdb.num_levels", []string{"1", "10"}, []string{"0", "11"}},
		{"manual_compact.once.target_level", []string{"-1", "1"}, []string{"0", "-2"}},
		{"manual_compact.periodic.bottommost_level_compaction", []string{"force", "skip"}, []string{""}},
		{"manual_compact.periodic.trigger_time", []string{"3:00,21:00", ""}, []string{"25:00", "3am", "3:00,"}},
		{"business.info", []string{"anything"}, nil},
	} {
		for _, v := range c.good {
			if err := Check(c.key, v); err != nil {
				t.Errorf("Check(%s, %q) = %v", c.key, v, err)
			}
		}
		for _, v := range c.evil {
			if err := Check(c.key, v); err == nil {
				t.Errorf("Check(%s, %q) lets it through", c.key, v)
			}
		}
	}
}

// "Unknown keys are refused: ERR_INVALID_PARAMETERS, hint "app_env '<key>' is not supported"."
func TestCheckRefusesUnknownKeys(t *testing.T) {
	err := Check("no.such", "1")
	if !errors.Is(err, ErrUnknownKey) || err.Error() != "app_env 'no.such' is not supported" {
		t.Errorf("Check says %v", err)
	}
}

func TestKeysAreSortedAndTheirSamplesAreValid(t *testing.T) {
	all := Keys()
	if !slices.IsSortedFunc(all, func(a, b Key) int { return strings.Compare(a.Name, b.Name) }) {
		t.Error("keys are not sorted by name")
	}
	for _, k := range all {
		if err := k.Check(k.Sample); err != nil {
			t.Errorf("sample of %s: %v", k.Name, err)
		}
	}
}

// "per partition units = n / partition_count + 1 per 1-second window"
func TestPerPartition(t *testing.T) {
	for _, c := range []struct {
		units int64
		count int32
		want  int64
	}{{100, 8, 13}, {7, 8, 1}, {0, 8, 1}, {8, 8, 2}, {5, 0, 6}} {
		if got := (Mark{Set: true, Units: c.units}).PerPartition(c.count); got != c.want {
			t.Errorf("%d units over %d partitions: %d, want %d", c.units, c.count, got, c.want)
		}
	}
}

// (E1) What Check accepts, Parse reads; and neither ever panics.
func FuzzCheckAgreesWithParse(f *testing.F) {
	for _, k := range known {
		f.Add(k.Name, k.Sample)
	}
	f.Add(WriteThrottling, "1K*delay*1,2M*reject*2")
	f.Add(DenyClientRequest, "reconfig*write")
	f.Fuzz(func(t *testing.T, key, value string) {
		accepted := Check(key, value) == nil
		_, err := Parse(map[string]string{key: value})
		if accepted && err != nil {
			t.Fatalf("Check accepts %s=%q, Parse says %v", key, value, err)
		}
	})
}
