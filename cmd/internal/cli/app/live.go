package app

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/server/config"
)

// Classify gives the errors of a cluster their exit codes.
func Classify(err error) error {
	if err == nil {
		return nil
	}
	var coded *CodeError
	if errors.As(err, &coded) {
		return err
	}
	if kv.IsUsage(err) {
		return WithCode(ExitUsage, err)
	}
	var refused *admin.RefusedError
	if errors.As(err, &refused) && refused.Status < http.StatusInternalServerError {
		return WithCode(ExitPrecondition, err)
	}
	for _, precondition := range []error{
		kv.ErrNotFound, kv.ErrConditionFailed, client.ErrTableNotFound, client.ErrTableExists, client.ErrDenied, client.ErrDisabled, client.ErrDiskFull,
		archive.ErrOutside,
	} {
		if errors.Is(err, precondition) {
			return WithCode(ExitPrecondition, err)
		}
	}
	return err
}

// live is a real cluster: rows by the SDK, everything else by the JSON API of the control plane.
type live struct {
	*admin.HTTP
	options client.Options
	sdk     *client.Client // opened when it is first needed: who only asks for nodes shall not wait for it
}

func connect(cfg config.ClientKeys) (Cluster, error) {
	if err := CheckCredentials(cfg); err != nil {
		return nil, err
	}
	return &live{HTTP: Direct(cfg).Control(cfg.Timeout), options: SDK(cfg, cfg.Timeout)}, nil
}

func (l *live) Open(ctx context.Context, table string) (kv.Store, error) {
	if l.sdk == nil {
		c, err := OpenSDK(ctx, l.options)
		if err != nil {
			return nil, err
		}
		l.sdk = c
	}
	t, err := l.sdk.Table(ctx, table)
	if errors.Is(err, client.ErrTableNotFound) {
		return nil, noTable(table)
	}
	if err != nil {
		return nil, err
	}
	return sdkTable{t}, nil
}

// OpenSDK opens a client of the SDK. Where there is no cluster a person hears of it in a second, not when the request times out.
func OpenSDK(ctx context.Context, opts client.Options) (*client.Client, error) {
	if err := admin.Reach(ctx, opts.Metas); err != nil {
		return nil, err
	}
	c, err := client.Open(ctx, opts)
	if errors.Is(err, client.ErrUnsupported) {
		err = fmt.Errorf("%w: --meta must name control plane members, by their listen.meta addresses", err)
	}
	return c, err
}

func (l *live) Close() error {
	if l.sdk == nil {
		return nil
	}
	return l.sdk.Close()
}

// sdkTable is a table of the SDK, as the commands on rows see it.
type sdkTable struct{ *client.Table }

func (s sdkTable) Partitions() int32 { return int32(s.Table.Partitions()) }

// found turns the SDK's outcome into that of the commands.
func found(err error) error {
	if errors.Is(err, client.ErrNotFound) {
		return kv.ErrNotFound
	}
	return err
}

func (s sdkTable) Get(ctx context.Context, key kv.Key) ([]byte, error) {
	value, err := s.Table.Get(ctx, key.Hash, key.Sort)
	return value, found(err)
}

func (s sdkTable) TTL(ctx context.Context, key kv.Key) (time.Duration, error) {
	left, err := s.Table.TTL(ctx, key.Hash, key.Sort)
	if left == client.NoTTL {
		left = 0
	}
	return left, found(err)
}

// MultiGet fails rather than leave out what one request does not bring.
func (s sdkTable) MultiGet(ctx context.Context, hash []byte, sorts [][]byte) ([]kv.Row, error) {
	got, complete, err := s.Table.MultiGet(ctx, hash, sorts, client.ReadOptions{})
	if err != nil {
		return nil, err
	}
	if !complete {
		return nil, fmt.Errorf("%d sort keys do not fit in one response: request fewer, or use scan", len(sorts))
	}
	rows := make([]kv.Row, len(got))
	for i, row := range got {
		rows[i] = kv.Row{Key: kv.Key{Hash: hash, Sort: row.SortKey}, Value: row.Value}
	}
	return rows, nil
}

// Count lets the nodes count, but for a part of one hash key, which is read.
func (s sdkTable) Count(ctx context.Context, scan kv.Scan) (n int64, err error) {
	switch {
	case scan.Hash == nil:
		return s.Table.Count(ctx, scanOptions(scan))
	case scan.Start == nil && scan.Stop == nil && scan.SortFilter.Match == kv.MatchNone:
		return s.Table.SortKeyCount(ctx, scan.Hash)
	}
	scan.KeysOnly = true
	for _, err := range s.Scan(ctx, scan) {
		if err != nil {
			return 0, fmt.Errorf("after %d rows: %w", n, err)
		}
		n++
	}
	return n, nil
}

func (s sdkTable) Scan(ctx context.Context, scan kv.Scan) iter.Seq2[kv.Row, error] {
	var rows iter.Seq2[client.Row, error]
	if scan.Hash == nil {
		rows = s.Table.ScanAll(ctx, scanOptions(scan))
	} else {
		rows = s.Table.Scan(ctx, scan.Hash, client.SortKeyRange{Start: scan.Start, Stop: scan.Stop}, scanOptions(scan))
	}
	return func(yield func(kv.Row, error) bool) {
		for row, err := range rows {
			if !yield(kv.Row{Key: kv.Key{Hash: row.HashKey, Sort: row.SortKey}, Value: row.Value}, err) {
				return
			}
		}
	}
}

// scanParallel is how many partitions are read at once.
const scanParallel = 4

func scanOptions(scan kv.Scan) client.ScanOptions {
	return client.ScanOptions{
		HashKeys: filterOf(scan.HashFilter), SortKeys: filterOf(scan.SortFilter),
		BatchRows: scan.BatchRows, NoValues: scan.KeysOnly, Parallel: scanParallel,
	}
}

func filterOf(f kv.Filter) client.Filter {
	kinds := map[kv.Match]client.FilterKind{
		kv.MatchNone: client.NoFilter, kv.MatchAnywhere: client.Contains, kv.MatchPrefix: client.Prefix, kv.MatchPostfix: client.Suffix,
	}
	return client.Filter{Kind: kinds[f.Match], Pattern: f.Pattern}
}

func (s sdkTable) Set(ctx context.Context, key kv.Key, value []byte, ttl time.Duration) error {
	return s.Table.Set(ctx, key.Hash, key.Sort, value, client.WithTTL(ttl))
}

func (s sdkTable) Delete(ctx context.Context, key kv.Key) error {
	return s.Table.Delete(ctx, key.Hash, key.Sort)
}

func (s sdkTable) DeleteAll(ctx context.Context, hash []byte) (int64, error) {
	return s.Table.DeleteHashKey(ctx, hash)
}

func (s sdkTable) MultiSet(ctx context.Context, hash []byte, rows []kv.Row, ttl time.Duration) error {
	put := make([]client.KeyValue, len(rows))
	for i, row := range rows {
		put[i] = client.KeyValue{SortKey: row.Sort, Value: row.Value}
	}
	return s.Table.MultiSet(ctx, hash, put, client.WithTTL(ttl))
}

func (s sdkTable) Incr(ctx context.Context, key kv.Key, by int64, ttl time.Duration) (int64, error) {
	option := client.WithTTL(ttl)
	if ttl < 0 {
		option = client.ClearTTL()
	}
	return s.Table.Incr(ctx, key.Hash, key.Sort, by, option)
}

// conditions are the checks by the names that the commands use.
var conditions = map[string]client.CheckType{
	"not_exist": client.CheckAbsent, "not_exist_or_empty": client.CheckAbsentOrEmpty,
	"exist": client.CheckPresent, "not_empty": client.CheckNotEmpty,
	"match_anywhere": client.CheckContains, "match_prefix": client.CheckPrefix, "match_postfix": client.CheckSuffix,
	"bytes_less": client.CheckBytesLess, "bytes_less_or_equal": client.CheckBytesLessOrEqual, "bytes_equal": client.CheckBytesEqual,
	"bytes_greater_or_equal": client.CheckBytesGreaterOrEqual, "bytes_greater": client.CheckBytesGreater,
	"int_less": client.CheckIntLess, "int_less_or_equal": client.CheckIntLessOrEqual, "int_equal": client.CheckIntEqual,
	"int_greater_or_equal": client.CheckIntGreaterOrEqual, "int_greater": client.CheckIntGreater,
}

func (s sdkTable) CheckAndSet(ctx context.Context, set kv.CheckAndSet) (kv.Checked, error) {
	check := client.Check{SortKey: set.Check, Type: conditions[set.If], Operand: set.Operand, ReturnValue: true}
	was, err := s.Table.CheckAndSet(ctx, set.Hash, check, set.Set, set.Value, client.WithTTL(set.TTL))
	result := kv.Checked{Done: err == nil, Exist: was.Exists, Value: was.Value}
	if errors.Is(err, client.ErrConditionFailed) {
		err = nil
	}
	return result, err
}
