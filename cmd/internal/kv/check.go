package kv

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/cmd/internal/shell"
	"github.com/pegasuskv/pegasus/internal/text/quote"
)

func checkCommands() []*Command {
	return []*Command{{
		Name: "cas", Args: "HASH SORT VALUE", Short: "Write a row if a condition holds (check-and-set)", min: 3, max: 3, changes: true,
		Long: "Atomically check a condition and write a row. The condition applies to that row, or to another row\nof its hash key. Exits with status 3 if\n" +
			"the condition does not hold. The conditions are:\n  " + wrapped(Conditions),
		Example: []string{"cas alice lock me --if not_exist --ttl 10s", "cas alice stock 4 --if int_equal --operand 5", "cas alice name Al --if exist --check-sort id"},
		flags:   checkFlags,
		run:     checkAndSet,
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
	c, err := in.checkAndSet()
	if err != nil {
		return err
	}
	if in.dryRun() {
		return wouldDo(env, "set, if "+c.If+",", c.Hash, c.Set)
	}
	result, err := env.Store.CheckAndSet(ctx, c)
	if err != nil {
		return err
	}
	if err := env.Out.Print(checkedOut{result.Done, result.Exist, result.Value}); err != nil {
		return err
	}
	if !result.Done {
		return ErrConditionFailed
	}
	return nil
}

// compares says whether a condition compares the value with an operand.
func compares(condition string) bool {
	kind, _, _ := strings.Cut(condition, "_")
	return kind == "match" || kind == "bytes" || kind == "int"
}

func (in *input) checkAndSet() (CheckAndSet, error) {
	c := CheckAndSet{Hash: in.args[0], Check: in.args[1], Set: in.args[1], Value: in.args[2], If: in.flag("if")}
	if c.If == "" {
		return c, usagef("--if is required; the conditions are: %s", strings.Join(Conditions, ", "))
	}
	if !slices.Contains(Conditions, c.If) {
		return c, usagef("--if %q is not one of %s", c.If, strings.Join(Conditions, ", "))
	}
	if compares(c.If) != in.given("operand") {
		return c, usagef("--operand is required for the conditions match_..., bytes_... and int_..., and not allowed for others; --if is %s", c.If)
	}
	other, err := in.bytes("check-sort")
	if err != nil {
		return c, err
	}
	if other != nil {
		c.Check = other
	}
	if c.Operand, err = in.bytes("operand"); err != nil {
		return c, err
	}
	c.TTL, err = in.positiveTTL()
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
