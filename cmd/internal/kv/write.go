package kv

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/localpath"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

func writeCommands() []*Command {
	return []*Command{
		{
			Name: "set", Others: []string{"put", "write", "insert", "hset"}, Args: "HASH SORT [VALUE]", Short: "Write a row", min: 2, max: 3, changes: true, silent: true,
			Long:    "Write a row. The value is the last argument, or the exact content of --file.",
			Example: []string{`set alice name "Alice A."`, "set alice session 4711 --ttl 30m", `set alice flags '\x01\xff' --escaped`, "set alice photo --file photo.jpg"},
			flags: func(f *pflag.FlagSet) {
				ttlFlag(f)
				f.String("file", "", "read the value from this file; - is standard input")
			},
			check: checkSet,
			run:   set,
		},
		{
			Name: "mset", Args: "HASH SORT VALUE [SORT VALUE]...", Short: "Write several rows of a hash key atomically", min: 3, max: -1, changes: true, silent: true,
			Example: []string{"mset alice name Alice city Fes"},
			flags:   ttlFlag,
			check:   checkMultiSet,
			run:     multiSet,
		},
		{
			Name: "del", Others: []string{"delete", "rm", "remove", "hdel"}, Args: "HASH [SORT]...", Short: "Delete rows of a hash key atomically", min: 1, max: -1, changes: true, silent: true,
			Long: "Delete rows of a hash key atomically. --all deletes every row of the hash key and prints the count.\n" +
				"It works in batches and is not atomic: rows written meanwhile may or may not be deleted.",
			Example: []string{"del alice session", "del alice name city --dry-run", "del alice --all"},
			flags:   func(f *pflag.FlagSet) { f.Bool("all", false, "delete all rows of the hash key") },
			check:   checkDel,
			run:     del,
		},
		{
			Name: "incr", Others: []string{"add", "incrby", "inc"}, Args: "HASH SORT [BY]", Short: "Add to a counter and print the new value", min: 2, max: 3, changes: true,
			Long: "Add to a counter and print the new value. A missing row counts as 0, and a non-numeric value is an error.\n" +
				"Write -- before a negative number. The request is never retried: if the response is lost, the outcome is unknown.",
			Example: []string{"incr alice visits", "incr alice credit -- -5"},
			flags: func(f *pflag.FlagSet) {
				f.Duration("ttl", 0, "new time to live; 0s keeps the current one, and a negative value removes the expiry")
			},
			check: func(in *input) error { return cmp.Or(errorOf(in.ttl()), errorOf(in.increment())) },
			run:   incr,
		},
	}
}

func checkSet(in *input) error {
	if (len(in.args) == 3) == (in.flag("file") != "") {
		return usagef("set needs HASH SORT and either VALUE or --file FILE")
	}
	return errorOf(in.positiveTTL())
}

func set(ctx context.Context, env *Env, in *input) error {
	ttl, err := in.positiveTTL()
	if err != nil {
		return err
	}
	value, err := in.value(env)
	if err != nil {
		return err
	}
	if in.dryRun() {
		if err := env.checkWrite(ctx, in.args[0], client.PutRow(in.args[1], value, client.WithTTL(ttl))); err != nil {
			return err
		}
		return wouldDo(env, "set", in.args[0], in.args[1])
	}
	return env.Table.Set(ctx, in.args[0], in.args[1], value, client.WithTTL(ttl))
}

// value is what set writes: its last argument, or what a file holds.
func (in *input) value(env *Env) ([]byte, error) {
	name := in.flag("file")
	if name == "" {
		return in.args[2], nil
	}
	if name == "-" {
		if env.In == nil {
			return nil, usagef("--file -: standard input is in use for commands, so name a file")
		}
		return readValue(env.In)
	}
	file, err := os.Open(localpath.Expand(name))
	if err != nil {
		return nil, fmt.Errorf("--file: %w", err)
	}
	defer file.Close()
	return readValue(file)
}

// maxFileBytes bounds what is read of a file: more than any request takes.
const maxFileBytes = 64 << 20

func readValue(from io.Reader) ([]byte, error) {
	value, err := io.ReadAll(io.LimitReader(from, maxFileBytes+1))
	if err != nil {
		return nil, fmt.Errorf("read the value: %w", err)
	}
	if len(value) > maxFileBytes {
		return nil, fmt.Errorf("read the value: it is larger than %d bytes", maxFileBytes)
	}
	return value, nil
}

func checkMultiSet(in *input) error {
	if pairs := in.args[1:]; len(pairs)%2 != 0 {
		return usagef("mset needs a value for each sort key, but %q has none", pairs[len(pairs)-1])
	}
	return cmp.Or(needHashKey(in.args[0]), errorOf(in.positiveTTL()))
}

func multiSet(ctx context.Context, env *Env, in *input) error {
	ttl, err := in.positiveTTL()
	if err != nil {
		return err
	}
	hash, pairs := in.args[0], in.args[1:]
	var rows []client.KeyValue
	var sorts [][]byte
	for i := 0; i < len(pairs); i += 2 {
		rows = append(rows, client.KeyValue{SortKey: pairs[i], Value: pairs[i+1]})
		sorts = append(sorts, pairs[i])
	}
	if in.dryRun() {
		var puts []client.Mutation
		for _, row := range rows {
			puts = append(puts, client.PutRow(row.SortKey, row.Value, client.WithTTL(ttl)))
		}
		if err := env.checkWrite(ctx, hash, puts...); err != nil {
			return err
		}
		return wouldDo(env, "set", hash, sorts...)
	}
	return env.Table.MultiSet(ctx, hash, rows, client.WithTTL(ttl))
}

func checkDel(in *input) error {
	if (in.flag("all") == "true") == (len(in.args) > 1) {
		return usagef("del needs HASH and either SORT... or --all")
	}
	if len(in.args) != 2 { // several rows
		return needHashKey(in.args[0])
	}
	return nil
}

func del(ctx context.Context, env *Env, in *input) error {
	hash, sorts := in.args[0], in.args[1:]
	all := in.flag("all") == "true"
	switch {
	case in.dryRun():
		if err := env.checkWrite(ctx, hash); err != nil {
			return err
		}
		if all {
			return wouldDo(env, "delete all rows of", hash)
		}
		return wouldDo(env, "delete", hash, sorts...)
	case all:
		n, err := env.Table.DeleteHashKey(ctx, hash)
		if err != nil {
			return fmt.Errorf("after %s: %w", units.Plural(n, "row"), err)
		}
		return env.Out.Print(number("rows", n))
	}
	if len(sorts) == 1 {
		return env.Table.Delete(ctx, hash, sorts[0])
	}
	return env.Table.MultiDelete(ctx, hash, sorts)
}

func (in *input) increment() (int64, error) {
	if len(in.args) < 3 {
		return 1, nil
	}
	by, err := strconv.ParseInt(string(in.args[2]), 10, 64)
	if err != nil {
		return 0, usagef("%q is not a 64-bit integer", in.args[2])
	}
	return by, nil
}

func incr(ctx context.Context, env *Env, in *input) error {
	ttl, err := in.ttl()
	if err != nil {
		return err
	}
	by, err := in.increment()
	if err != nil {
		return err
	}
	if in.dryRun() {
		put := client.PutRow(in.args[1], nil, client.WithTTL(max(ttl, 0)))
		if err := cmp.Or(env.checkWrite(ctx, in.args[0], put), checkIncr(ctx, env.Table, in.args[0], in.args[1], by)); err != nil {
			return err
		}
		return wouldDo(env, "add "+strconv.FormatInt(by, 10)+" to", in.args[0], in.args[1])
	}
	expiry := client.WithTTL(ttl)
	if ttl < 0 {
		expiry = client.ClearTTL()
	}
	sum, err := env.Table.Incr(ctx, in.args[0], in.args[1], by, expiry)
	if err != nil {
		return err
	}
	return env.Out.Print(number("value", sum))
}
