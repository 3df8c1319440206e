// Package kvtest provides an in-memory Store for tests of the row commands.
package kvtest

import (
	"bytes"
	"context"
	"iter"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/core/keys"
)

// Store is a kv.Store in memory: one partition, no expiry (TTLs are kept and shown). It is not safe for concurrent use.
type Store struct {
	TableName string
	// Fail, if set, is what every operation returns.
	Fail error

	mu   sync.Mutex // lets Get, Set and CheckAndSet be called at the same time; the others are for one goroutine
	rows []kv.Row   // ordered by key
}

var _ kv.Store = (*Store)(nil)

// Name is the table's.
func (s *Store) Name() string { return s.TableName }

// Partitions is 4, so that partition numbers mean something.
func (s *Store) Partitions() int32 { return 4 }

// Len is the number of rows.
func (s *Store) Len() int { return len(s.rows) }

func (s *Store) find(key kv.Key) (int, bool) {
	return slices.BinarySearchFunc(s.rows, keys.Encode(key.Hash, key.Sort), func(row kv.Row, at []byte) int {
		return bytes.Compare(keys.Encode(row.Hash, row.Sort), at)
	})
}

func (s *Store) get(key kv.Key) (kv.Row, error) {
	if s.Fail != nil {
		return kv.Row{}, s.Fail
	}
	at, found := s.find(key)
	if !found {
		return kv.Row{}, kv.ErrNotFound
	}
	return s.rows[at], nil
}

// Get returns a value.
func (s *Store) Get(_ context.Context, key kv.Key) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	row, err := s.get(key)
	return row.Value, err
}

// TTL returns what the row was written with.
func (s *Store) TTL(_ context.Context, key kv.Key) (time.Duration, error) {
	row, err := s.get(key)
	return row.TTL, err
}

// MultiGet returns those rows that exist.
func (s *Store) MultiGet(_ context.Context, hash []byte, sorts [][]byte) ([]kv.Row, error) {
	var rows []kv.Row
	for _, sort := range sorts {
		if row, err := s.get(kv.Key{Hash: hash, Sort: sort}); err == nil {
			rows = append(rows, row)
		}
	}
	return rows, s.Fail
}

// Count counts what Scan yields.
func (s *Store) Count(ctx context.Context, scan kv.Scan) (n int64, err error) {
	for _, err := range s.Scan(ctx, scan) {
		if err != nil {
			return 0, err
		}
		n++
	}
	return n, nil
}

// Scan yields the rows that match.
func (s *Store) Scan(_ context.Context, scan kv.Scan) iter.Seq2[kv.Row, error] {
	return func(yield func(kv.Row, error) bool) {
		if s.Fail != nil {
			yield(kv.Row{}, s.Fail)
			return
		}
		for _, row := range s.rows {
			if inScan(row, scan) && !yield(row, nil) {
				return
			}
		}
	}
}

func inScan(row kv.Row, scan kv.Scan) bool {
	if scan.Hash != nil && !bytes.Equal(row.Hash, scan.Hash) {
		return false
	}
	if bytes.Compare(row.Sort, scan.Start) < 0 || (scan.Stop != nil && bytes.Compare(row.Sort, scan.Stop) >= 0) {
		return false
	}
	return passes(scan.HashFilter, row.Hash) && passes(scan.SortFilter, row.Sort)
}

func passes(f kv.Filter, key []byte) bool {
	switch f.Match {
	case kv.MatchPrefix:
		return bytes.HasPrefix(key, f.Pattern)
	case kv.MatchPostfix:
		return bytes.HasSuffix(key, f.Pattern)
	case kv.MatchAnywhere:
		return bytes.Contains(key, f.Pattern)
	}
	return true
}

// Set writes a row.
func (s *Store) Set(_ context.Context, key kv.Key, value []byte, ttl time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.set(key, value, ttl)
}

func (s *Store) set(key kv.Key, value []byte, ttl time.Duration) error {
	if s.Fail != nil {
		return s.Fail
	}
	row := kv.Row{Key: key, Value: value, TTL: ttl}
	at, found := s.find(key)
	if found {
		s.rows[at] = row
		return nil
	}
	s.rows = slices.Insert(s.rows, at, row)
	return nil
}

// Delete removes a row.
func (s *Store) Delete(_ context.Context, key kv.Key) error {
	if at, found := s.find(key); found && s.Fail == nil {
		s.rows = slices.Delete(s.rows, at, at+1)
	}
	return s.Fail
}

// MultiSet writes rows.
func (s *Store) MultiSet(ctx context.Context, _ []byte, rows []kv.Row, ttl time.Duration) error {
	for _, row := range rows {
		if err := s.Set(ctx, row.Key, row.Value, ttl); err != nil {
			return err
		}
	}
	return nil
}

// MultiDelete removes rows.
func (s *Store) MultiDelete(ctx context.Context, hash []byte, sorts [][]byte) error {
	for _, sort := range sorts {
		if err := s.Delete(ctx, kv.Key{Hash: hash, Sort: sort}); err != nil {
			return err
		}
	}
	return nil
}

// DeleteAll removes the rows of a hash key.
func (s *Store) DeleteAll(_ context.Context, hash []byte) (int64, error) {
	if s.Fail != nil {
		return 0, s.Fail
	}
	before := len(s.rows)
	s.rows = slices.DeleteFunc(s.rows, func(row kv.Row) bool { return bytes.Equal(row.Hash, hash) })
	return int64(before - len(s.rows)), nil
}

// Incr adds to a decimal number.
func (s *Store) Incr(ctx context.Context, key kv.Key, by int64, ttl time.Duration) (int64, error) {
	row, err := s.get(key)
	if err != nil && err != kv.ErrNotFound {
		return 0, err
	}
	old, _ := strconv.ParseInt(string(row.Value), 10, 64)
	sum := old + by
	return sum, s.Set(ctx, key, []byte(strconv.FormatInt(sum, 10)), ttl)
}

// CheckAndSet knows the conditions exist, not_exist and bytes_equal.
func (s *Store) CheckAndSet(_ context.Context, set kv.CheckAndSet) (kv.Checked, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	row, err := s.get(kv.Key{Hash: set.Hash, Sort: set.Check})
	if err != nil && err != kv.ErrNotFound {
		return kv.Checked{}, err
	}
	result := kv.Checked{Exist: err == nil, Value: row.Value}
	switch set.If {
	case "exist":
		result.Done = result.Exist
	case "not_exist":
		result.Done = !result.Exist
	case "bytes_equal":
		result.Done = result.Exist && bytes.Equal(row.Value, set.Operand)
	}
	if !result.Done {
		return result, nil
	}
	return result, s.set(kv.Key{Hash: set.Hash, Sort: set.Set}, set.Value, set.TTL)
}
