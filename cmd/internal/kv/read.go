package kv

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/cmd/internal/shell"
	"github.com/pegasuskv/pegasus/internal/text/quote"
)

func readCommands() []*Command {
	return []*Command{
		{
			Name: "get", Others: []string{"read", "show"}, Args: "HASH SORT", Short: "Print the value of a row", min: 2, max: 2,
			Long: `Print the value of a row. Unprintable bytes are escaped; --raw prints them unchanged,
for a file or a pipe.`,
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
				"With -o json, each row is one line (JSON Lines).",
			Example: []string{"scan alice", "scan alice --start a --stop c", "scan --sort-prefix 2024- --limit 10", "scan --keys-only"},
			flags:   scanFlags,
			run:     scan,
		},
		{
			Name: "count", Others: []string{"size", "dbsize", "hlen"}, Args: "[HASH]", Short: "Count the rows of a hash key, or of the whole table", min: 0, max: 1,
			Long: `Count the rows of a hash key, or of the whole table. The nodes read every row to
count it.`,
			Example: []string{"count alice", "count --hash-prefix al"},
			flags:   rangeFlags,
			run:     count,
		},
	}
}

func get(ctx context.Context, env *Env, in *input) error {
	value, err := env.Store.Get(ctx, in.key())
	if err != nil {
		return err
	}
	if in.flag("raw") == "true" {
		_, err := env.Out.Out.Write(value)
		return err
	}
	return env.Out.Print(word{name: "value", text: shell.Escape(value), value: quote.Text(value)})
}

func ttl(ctx context.Context, env *Env, in *input) error {
	left, err := env.Store.TTL(ctx, in.key())
	if err != nil {
		return err
	}
	text := "for ever"
	if left > 0 {
		text = left.String()
	}
	return env.Out.Print(word{name: "ttl_seconds", text: text, value: int64(left / time.Second)})
}

func multiGet(ctx context.Context, env *Env, in *input) error {
	rows, err := env.Store.MultiGet(ctx, in.args[0], in.args[1:])
	if err != nil {
		return err
	}
	out := rowsOut{}
	for _, row := range rows {
		out = append(out, newRowOut(row, false))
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

// scanOf reads rangeFlags.
func (in *input) scanOf() (Scan, error) {
	var s Scan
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
	return s, in.filters(&s)
}

func (in *input) filters(s *Scan) error {
	for _, f := range []struct {
		flag  string
		match Match
		into  *Filter
	}{
		{"hash-prefix", MatchPrefix, &s.HashFilter},
		{"sort-prefix", MatchPrefix, &s.SortFilter},
		{"sort-contains", MatchAnywhere, &s.SortFilter},
	} {
		pattern, err := in.bytes(f.flag)
		switch {
		case err != nil:
			return err
		case pattern == nil:
		case f.into.Match != MatchNone:
			return usagef("--sort-prefix and --sort-contains cannot be combined")
		case f.flag == "hash-prefix" && s.Hash != nil:
			return usagef("--hash-prefix scans the whole table: omit HASH")
		default:
			*f.into = Filter{f.match, pattern}
		}
	}
	return nil
}

func scan(ctx context.Context, env *Env, in *input) error {
	s, err := in.scanOf()
	if err != nil {
		return err
	}
	s.KeysOnly = in.flag("keys-only") == "true"
	limit, err := in.flags.GetInt64("limit")
	if err != nil {
		return err
	}
	if limit < 0 {
		return usagef("--limit %d is negative", limit)
	}
	if limit > 0 && limit < 1000 {
		s.BatchRows = int(limit)
	}
	var seen int64
	for row, err := range env.Store.Scan(ctx, s) {
		if err != nil {
			return fmt.Errorf("after %d rows: %w", seen, err)
		}
		out := newRowOut(row, s.KeysOnly)
		if err := env.Out.Line(out, out.line()); err != nil {
			return err
		}
		if seen++; seen == limit {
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
	n, err := env.Store.Count(ctx, s)
	if err != nil {
		return err
	}
	return env.Out.Print(number{"rows", n})
}
