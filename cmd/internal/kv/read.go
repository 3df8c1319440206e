package kv

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/cmd/internal/shell"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

func readCommands() []*Command {
	return []*Command{
		{
			Name: "get", Others: []string{"read", "show"}, Args: "HASH SORT", Short: "Print the value of a row", min: 2, max: 2,
			Long: `Print the value of a row. Backslashes and unprintable bytes are escaped, and trailing
spaces are dropped. For a file or a pipe, use --raw, which prints the value unchanged: without it, a
changed value causes a warning there.`,
			Example: []string{"get alice name", "get alice photo --raw > photo.jpg"},
			flags:   func(f *pflag.FlagSet) { f.Bool("raw", false, "print only the raw bytes of the value") },
			run:     get,
		},
		{
			Name: "ttl", Args: "HASH SORT", Short: "Print the remaining time to live of a row", min: 2, max: 2,
			Example: []string{"ttl alice session"},
			run:     ttl,
		},
		{
			Name: "mget", Args: "HASH SORT...", Short: "Print several rows of a hash key", min: 2, max: -1,
			Example: []string{"mget alice name city"},
			run:     multiGet,
		},
		{
			Name: "scan", Others: []string{"list", "ls", "keys", "range", "hgetall"}, Args: "[HASH]", Short: "Print the rows of a hash key, or of the whole table", min: 0, max: 1,
			Long: "Print the rows of a hash key in sort key order. Without a hash key, print all rows of the table, unordered.\n" +
				"With -o json, each row is one line (JSON Lines) with its expiry, which bulkload build can load.",
			Example: []string{"scan alice", "scan alice --start a --stop c", "scan --sort-prefix 2024- --limit 10", "scan --keys-only"},
			flags:   scanFlags,
			check:   func(in *input) error { return cmp.Or(errorOf(in.scanOf()), errorOf(in.limit())) },
			run:     scan,
		},
		{
			Name: "count", Others: []string{"size", "dbsize", "hlen"}, Args: "[HASH]", Short: "Count the rows of a hash key, or of the whole table", min: 0, max: 1,
			Long: `Count the rows of a hash key, or of the whole table. The nodes read every row to
count it.`,
			Example: []string{"count alice", "count --hash-prefix al"},
			flags:   rangeFlags,
			check:   func(in *input) error { return errorOf(in.scanOf()) },
			run:     count,
		},
	}
}

func get(ctx context.Context, env *Env, in *input) error {
	value, err := env.Table.Get(ctx, in.args[0], in.args[1])
	if err != nil {
		return err
	}
	if in.flag("raw") == "true" {
		_, err := render.Raw(env.Out.Out).Write(value)
		return err
	}
	text := shell.Escape(value)
	if strings.TrimRight(text, " ") != string(value) { // a table's lines end without spaces
		env.Out.WarnChanged("--raw")
	}
	return env.Out.Print(word{name: "value", text: text, value: quote.Text(value)})
}

func ttl(ctx context.Context, env *Env, in *input) error {
	left, err := env.Table.TTL(ctx, in.args[0], in.args[1])
	if err != nil {
		return err
	}
	return env.Out.Print(ttlOut{int64(max(left, 0) / time.Second)})
}

// ttlOut is a row's remaining time to live, 0 if it does not expire.
type ttlOut struct {
	Seconds int64 `json:"ttl_seconds"`
}

func (t ttlOut) Table() render.Table {
	if t.Seconds == 0 {
		return render.Table{Rows: [][]string{{"for ever"}}}
	}
	return render.Table{Rows: [][]string{{(time.Duration(t.Seconds) * time.Second).String()}}}
}

func multiGet(ctx context.Context, env *Env, in *input) error {
	rows, complete, err := env.Table.MultiGet(ctx, in.args[0], in.args[1:], client.ReadOptions{})
	if err != nil {
		return err
	}
	if !complete {
		return fmt.Errorf("%d sort keys do not fit in one response: request fewer, or use scan", len(in.args)-1)
	}
	out := rowsOut{}
	for _, row := range rows {
		out = append(out, newRowOut(client.Row{HashKey: in.args[0], SortKey: row.SortKey, Value: row.Value}, false))
		env.Out.WarnIfEscaped(out[len(out)-1].line())
	}
	return env.Out.Print(out)
}

// rangeFlags choose rows.
func rangeFlags(f *pflag.FlagSet) {
	f.String("start", "", "first sort key (with HASH)")
	f.String("stop", "", "sort key to stop before (with HASH)")
	f.String("hash-prefix", "", "only hash keys with this prefix")
	f.String("sort-prefix", "", "only sort keys with this prefix")
	f.String("sort-contains", "", "only sort keys that contain this text")
}

func scanFlags(f *pflag.FlagSet) {
	rangeFlags(f)
	f.Int64("limit", 0, "stop after this many rows; 0 = no limit")
	f.Bool("keys-only", false, "omit the values")
}

// ScanParallel is how many partitions a scan of a table reads at once.
const ScanParallel = 4

// selection is the rows of one hash key, or of the table if Hash is nil.
type selection struct {
	Hash []byte
	client.SortKeyRange
	client.ScanOptions
}

func (s *selection) rows(ctx context.Context, t *client.Table) iter.Seq2[client.Row, error] {
	if s.Hash == nil {
		return t.ScanAll(ctx, s.ScanOptions)
	}
	return t.Scan(ctx, s.Hash, s.SortKeyRange, s.ScanOptions)
}

// count lets the nodes count, but for a part of one hash key, which is read.
func (s *selection) count(ctx context.Context, t *client.Table) (n int64, _ error) {
	switch {
	case s.Hash == nil:
		return t.Count(ctx, s.ScanOptions)
	case s.Start == nil && s.Stop == nil && s.SortKeys.Kind == client.NoFilter:
		return t.SortKeyCount(ctx, s.Hash)
	}
	s.NoValues = true
	for _, err := range s.rows(ctx, t) {
		if err != nil {
			return 0, fmt.Errorf("after %s: %w", units.Plural(n, "row"), err)
		}
		n++
	}
	return n, nil
}

// scanOf reads rangeFlags.
func (in *input) scanOf() (*selection, error) {
	s := &selection{ScanOptions: client.ScanOptions{Parallel: ScanParallel}}
	if len(in.args) > 0 {
		s.Hash = in.args[0]
	}
	for name, into := range map[string]*[]byte{"start": &s.Start, "stop": &s.Stop} {
		raw, err := in.bytes(name)
		if err != nil {
			return s, err
		}
		if raw != nil && s.Hash == nil {
			return s, usagef("--%s bounds the sort keys of one hash key: specify HASH", name)
		}
		*into = raw
	}
	return s, in.filters(s)
}

func (in *input) filters(s *selection) error {
	for _, f := range []struct {
		flag  string
		match client.FilterKind
		into  *client.Filter
	}{
		{"hash-prefix", client.Prefix, &s.HashKeys},
		{"sort-prefix", client.Prefix, &s.SortKeys},
		{"sort-contains", client.Contains, &s.SortKeys},
	} {
		pattern, err := in.bytes(f.flag)
		switch {
		case err != nil:
			return err
		case pattern == nil:
		case f.into.Kind != client.NoFilter:
			return usagef("--sort-prefix and --sort-contains cannot be combined")
		case f.flag == "hash-prefix" && s.Hash != nil:
			return usagef("--hash-prefix scans the whole table: omit HASH")
		default:
			*f.into = client.Filter{Kind: f.match, Pattern: pattern}
		}
	}
	return nil
}

func (in *input) limit() (int64, error) {
	limit, err := in.flags.GetInt64("limit")
	if limit < 0 {
		return 0, usagef("--limit %d is negative", limit)
	}
	return limit, err
}

func scan(ctx context.Context, env *Env, in *input) error {
	s, err := in.scanOf()
	if err != nil {
		return err
	}
	s.NoValues = in.flag("keys-only") == "true"
	s.WithTTL = !s.NoValues && env.Out.Form != render.FormTable
	limit, err := in.limit()
	if err != nil {
		return err
	}
	if limit > 0 && limit < 1000 {
		s.BatchRows = int(limit)
	}
	var seen int64
	for row, err := range s.rows(ctx, env.Table) {
		if err != nil {
			return fmt.Errorf("after %s: %w", units.Plural(seen, "row"), err)
		}
		out := newRowOut(row, s.NoValues)
		if err := env.Out.RowLine(out, out.line()); err != nil {
			return err
		}
		seen++
		if seen == limit {
			break
		}
	}
	return nil
}

func count(ctx context.Context, env *Env, in *input) error {
	s, err := in.scanOf()
	if err != nil {
		return err
	}
	n, err := s.count(ctx, env.Table)
	if err != nil {
		return err
	}
	return env.Out.Print(number("rows", n))
}
