package env

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// The keys that a node acts upon.
const (
	DefaultTTL          = "default_ttl"
	DenyClientRequest   = "replica.deny_client_request"
	WriteThrottling     = "replica.write_throttling"
	WriteThrottlingSize = "replica.write_throttling_by_size"
	ReadThrottling      = "replica.read_throttling"
	ReadThrottlingSize  = "replica.read_throttling_by_size"
	BackupThrottling    = "replica.backup_request_throttling"
	SlowQueryThreshold  = "replica.slow_query_threshold"
	IterationThreshold  = "replica.rocksdb_iteration_threshold_time_ms"
	ValidateHash        = "replica.split.validate_partition_hash"
)

// Table is what the environment of one table asks of a node. The zero value asks for nothing.
type Table struct {
	DefaultTTLSeconds uint32 // 0 = rows without a TTL stay without
	Deny              Deny
	// Throttles are of the whole table.
	Write, WriteBytes, Read, ReadBytes, Backup Throttle
	SlowQuery                                  time.Duration // 0 = the node's own threshold
	// IterationTime bounds walks over rows; nil = the node's own limit, 0 = no limit.
	IterationTime *time.Duration
	ValidateHash  bool
}

// Parse reads a table's pairs. The error joins one complaint for each pair that it cannot read; Table holds all the others.
func Parse(pairs map[string]string) (Table, error) {
	var t Table
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(pairs)) {
		if err := t.set(key, pairs[key]); err != nil {
			errs = append(errs, fmt.Errorf("table environment %s=%q: %w", key, pairs[key], err))
		}
	}
	return t, errors.Join(errs...)
}

// set takes one pair. Keys that no node acts upon are none of its business.
func (t *Table) set(key, value string) (err error) {
	switch key {
	case DefaultTTL:
		err = assign(&t.DefaultTTLSeconds, value, parseTTL)
	case DenyClientRequest:
		err = assign(&t.Deny, value, ParseDeny)
	case SlowQueryThreshold:
		err = assign(&t.SlowQuery, value, parseSlowQuery)
	case IterationThreshold:
		err = assign(&t.IterationTime, value, parseIterationTime)
	case ValidateHash:
		err = assign(&t.ValidateHash, value, parseBool)
	default:
		if throttle := t.throttle(key); throttle != nil {
			err = assign(throttle, value, ParseThrottle)
		}
	}
	return err
}

func (t *Table) throttle(key string) *Throttle {
	switch key {
	case WriteThrottling:
		return &t.Write
	case WriteThrottlingSize:
		return &t.WriteBytes
	case ReadThrottling:
		return &t.Read
	case ReadThrottlingSize:
		return &t.ReadBytes
	case BackupThrottling:
		return &t.Backup
	}
	return nil
}

func assign[T any](dst *T, value string, parse func(string) (T, error)) error {
	v, err := parse(value)
	if err == nil {
		*dst = v
	}
	return err
}

func parseTTL(value string) (uint32, error) {
	n, err := parseNumber(value, 0, 1<<31-1)
	return uint32(n), err
}

func parseSlowQuery(value string) (time.Duration, error) {
	n, err := parseNumber(value, 20, maxMilliseconds)
	return time.Duration(n) * time.Millisecond, err
}

func parseIterationTime(value string) (*time.Duration, error) {
	n, err := parseNumber(value, 0, maxMilliseconds)
	d := time.Duration(n) * time.Millisecond
	return &d, err
}
