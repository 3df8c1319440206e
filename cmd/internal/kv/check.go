package kv

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/cmd/internal/shell"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
)

// Conditions are the names of the checks of `cas`, in the order of their values, from
// client.CheckAbsent on.
var Conditions = []string{
	"not_exist", "not_exist_or_empty", "exist", "not_empty",
	"match_anywhere", "match_prefix", "match_postfix",
	"bytes_less", "bytes_less_or_equal", "bytes_equal", "bytes_greater_or_equal", "bytes_greater",
	"int_less", "int_less_or_equal", "int_equal", "int_greater_or_equal", "int_greater",
}

func checkCommands() []*Command {
	return []*Command{{
		Name: "cas", Args: "HASH SORT VALUE", Short: "Write a row if a condition holds (check-and-set)", min: 3, max: 3, changes: true,
		Long: "Atomically check a condition and write a row. The condition applies to that row, or to another row\nof its hash key. Exits with status 3 if\n" +
			"the condition does not hold. The conditions are:\n  " + wrapped(Conditions),
		Example: []string{"cas alice lock me --if not_exist --ttl 10s", "cas alice stock 4 --if int_equal --operand 5", "cas alice name Al --if exist --check-sort id"},
		flags:   checkFlags,
		check: func(in *input) error {
			return cmp.Or(needHashKey(in.args[0]), errorOf(in.check()), errorOf(in.positiveTTL()))
		},
		run: checkAndSet,
	}}
}

func checkFlags(f *pflag.FlagSet) {
	ttlFlag(f)
	f.String("if", "", "the condition")
	f.String("operand", "", "value that the condition compares with")
	f.String("check-sort", "", "sort key of the row to check (default: the row to write)")
}

// wrapped puts names into lines of a help text.
func wrapped(names []string) string {
	var b strings.Builder
	width := 0
	for i, name := range names {
		if width+len(name) > 100 {
			b.WriteString("\n  ")
			width = 0
		}
		b.WriteString(name)
		if i < len(names)-1 {
			b.WriteString(", ")
		}
		width += len(name) + 2
	}
	return b.String()
}

func checkAndSet(ctx context.Context, env *Env, in *input) error {
	check, err := in.check()
	if err != nil {
		return err
	}
	ttl, err := in.positiveTTL()
	if err != nil {
		return err
	}
	if in.dryRun() {
		hash, put := in.args[0], client.PutRow(in.args[1], in.args[2], client.WithTTL(ttl))
		if err := cmp.Or(env.checkWrite(ctx, hash, put), checkCondition(ctx, env.Table, hash, check)); err != nil {
			return err
		}
		return wouldDo(env, "set, if "+in.flag("if")+",", in.args[0], in.args[1])
	}
	was, err := env.Table.CheckAndSet(ctx, in.args[0], check, in.args[1], in.args[2], client.WithTTL(ttl))
	if errors.Is(err, client.ErrConditionFailed) {
		err = ErrConditionFailed
	} else if err != nil {
		return err
	}
	env.Out.WarnIfEscaped(shell.Quote(was.Value))
	return cmp.Or(env.Out.Print(checkedOut{err == nil, was.Exists, was.Value}), err)
}

// compares says whether a condition compares the value with an operand.
func compares(condition string) bool {
	kind, _, _ := strings.Cut(condition, "_")
	return kind == "match" || kind == "bytes" || kind == "int"
}

func (in *input) check() (c client.Check, err error) {
	name := in.flag("if")
	i := slices.Index(Conditions, name)
	switch {
	case name == "":
		return c, usagef("--if is required; the conditions are: %s", strings.Join(Conditions, ", "))
	case i < 0:
		return c, usagef("--if %q is not one of %s", name, strings.Join(Conditions, ", "))
	case compares(name) != in.given("operand"):
		return c, usagef("--operand is required for the conditions match_..., bytes_... and int_..., and not allowed for others; --if is %s", name)
	}
	c = client.Check{Type: client.CheckAbsent + client.CheckType(i), ReturnValue: true}
	if c.SortKey, err = in.bytes("check-sort"); err != nil {
		return c, err
	}
	if c.SortKey == nil {
		c.SortKey = in.args[1]
	}
	c.Operand, err = in.bytes("operand")
	return c, err
}

// checkedOut is the outcome of a check.
type checkedOut struct {
	Set   bool       `json:"set"`
	Exist bool       `json:"existed"`
	Value quote.Text `json:"value_before"`
}

func (c checkedOut) Table() render.Table {
	verb := "not set"
	if c.Set {
		verb = "set"
	}
	before := "there was no row"
	if c.Exist {
		before = "the value was " + shell.Quote(c.Value)
	}
	return render.Table{Rows: [][]string{{verb + ": " + before}}}
}
