package env

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// Key describes one key that a table's environment may hold.
type Key struct {
	Name       string
	Type       string // int, bool or string, as tools show it
	Limitation string // the rule for values, for people; "" = any
	Sample     string
	check      func(value string) error
}

// ErrUnknownKey is wrapped when a key is not one that a table may have.
var ErrUnknownKey = errors.New("not supported")

// Check says whether a pair may be stored in a table.
func Check(key, value string) error {
	for _, k := range known {
		if k.Name == key {
			return k.Check(value)
		}
	}
	return fmt.Errorf("app_env '%s' is %w", key, ErrUnknownKey)
}

// Check says whether the key may have this value.
func (k Key) Check(value string) error {
	if k.check == nil {
		return nil
	}
	if err := k.check(value); err != nil {
		return fmt.Errorf("app_env '%s' with value '%s': %w", k.Name, value, err)
	}
	return nil
}

// Keys lists every key that a table may have, sorted by name.
func Keys() []Key { return append([]Key(nil), known...) }

func text(name, sample string) Key { return Key{Name: name, Type: "string", Sample: sample} }

func flag(name string) Key {
	return Key{Name: name, Type: "bool", Limitation: "true | false", Sample: "true", check: ok(parseBool)}
}

func number(name string, lowest, highest int64, limitation string) Key {
	return Key{
		Name: name, Type: "int", Limitation: limitation, Sample: strconv.FormatInt(lowest, 10),
		check: func(value string) error {
			_, err := parseNumber(value, lowest, highest)
			return err
		},
	}
}

func oneOf(name string, choices ...string) Key {
	limitation := strings.Join(choices, " | ")
	return Key{
		Name: name, Type: "string", Limitation: limitation, Sample: choices[0],
		check: func(value string) error {
			for _, c := range choices {
				if c == value {
					return nil
				}
			}
			return errors.New("want " + limitation)
		},
	}
}

func throttling(name string) Key {
	return Key{
		Name: name, Type: "string", Limitation: "<n>[K|M]*<delay|reject>*<ms>, at most one of each, joined by a comma",
		Sample: "10000*delay*100,20000*reject*100", check: ok(ParseThrottle),
	}
}

// level is the target level of a manual compaction.
func level(name string) Key {
	return Key{
		Name: name, Type: "int", Limitation: "-1 or >= 1", Sample: "-1",
		check: func(value string) error {
			n, err := parseNumber(value, -1, math.MaxInt32)
			if err == nil && n == 0 {
				err = errors.New("want -1, or a level from 1")
			}
			return err
		},
	}
}

func ok[T any](parse func(string) (T, error)) func(string) error {
	return func(value string) error {
		_, err := parse(value)
		return err
	}
}

var known = []Key{
	oneOf(spread.AllowMajorityEnv, "true", "false"),
	text("business.info", "owner=storage"),
	number(DefaultTTL, 0, math.MaxInt32, ">= 0"),
	text("duplication.follower_app_status", "created"),
	text("duplication.master_app_name", "temp"),
	text("duplication.master_cluster", "west"),
	text("duplication.master_metas", "10.0.0.1:34601"),
	{Name: spread.HomeSitesEnv, Type: "string", Limitation: "names of sites, joined by commas", Sample: "paris,rome", check: ok(spread.ParseHomes)},
	flag(CompactDisabled),
	number(CompactParallel, 0, math.MaxInt32, ">= 0"),
	oneOf("manual_compact.once.bottommost_level_compaction", "force", "skip"),
	level("manual_compact.once.target_level"),
	number(CompactOnce, 0, math.MaxInt64, ">= 0"),
	oneOf("manual_compact.periodic.bottommost_level_compaction", "force", "skip"),
	level("manual_compact.periodic.target_level"),
	{Name: CompactDaily, Type: "string", Limitation: "<hour>:<minute>, joined by commas", Sample: "3:00,21:00", check: ok(parseDaily)},
	{Name: RecoveryPointObjective, Type: "string", Limitation: "a duration of 1s or more", Sample: "15m", check: ok(ParseObjective)},
	throttling(BackupThrottling),
	{
		Name: DenyClientRequest, Type: "string", Limitation: "<timeout|reconfig>*<all|write|read>", Sample: "timeout*all",
		check: ok(ParseDeny),
	},
	throttling(ReadThrottling),
	throttling(ReadThrottlingSize),
	flag("replica.rocksdb_block_cache_enabled"),
	number(IterationThreshold, 0, maxMilliseconds, ">= 0"),
	number(SlowQueryThreshold, 20, maxMilliseconds, ">= 20"),
	flag(ValidateHash),
	throttling(WriteThrottling),
	throttling(WriteThrottlingSize),
	text("replica_access_controller.allowed_users", ""),
	text("replica_access_controller.ranger_policies", ""),
	flag("rocksdb.allow_ingest_behind"),
	number("rocksdb.checkpoint.reserve_min_count", 1, math.MaxInt32, "> 0"),
	number("rocksdb.checkpoint.reserve_time_seconds", 0, math.MaxInt32, ">= 0"),
	number("rocksdb.num_levels", 1, 10, "in [1, 10]"),
	oneOf("rocksdb.usage_scenario", "normal", "prefer_write", "bulk_load"),
	number("rocksdb.write_buffer_size", 16777216, 536870912, "in [16777216, 536870912]"),
	text("user_specified_compaction", ""),
}
