package kv

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/cmd/internal/shell"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
)

// ErrConditionFailed means that the check of `cas` did not hold.
var ErrConditionFailed = errors.New("the condition does not hold, nothing was written")

// UsageError is a mistake in how a command was called.
type UsageError struct{ Message string }

func (e *UsageError) Error() string { return e.Message }

func usagef(format string, args ...any) error { return &UsageError{fmt.Sprintf(format, args...)} }

// Env is what commands work with.
type Env struct {
	Table *client.Table
	Out   render.Printer
	In    io.Reader // the standard input, nil where the commands come from it
	// WhoAmI lets a dry run check a caller that may not read. It may be nil.
	WhoAmI func(context.Context) (admin.Caller, error)
}

// Command is one command on rows.
type Command struct {
	Name    string
	Args    string // as the help shows them, without the table
	Short   string
	Long    string
	Example []string // without the program and the table
	Others  []string // what other systems call it
	min     int      // number of arguments
	max     int      // -1 = any number
	changes bool     // rows
	silent  bool     // prints nothing when it worked
	flags   func(*pflag.FlagSet)
	check   func(*input) error // finds the usage errors that need no cluster; may be nil
	run     func(ctx context.Context, env *Env, in *input) error
}

// AddFlags adds the command's flags.
func (c *Command) AddFlags(flags *pflag.FlagSet) {
	flags.BoolP("escaped", "e", false, `interpret escapes in the arguments: \xNN, \n, \t, \\`)
	if c.changes {
		flags.Bool("dry-run", false, "show what would change, without changing anything")
	}
	if c.flags != nil {
		c.flags(flags)
	}
}

// CheckArgs says whether the number of arguments (without the table) is right.
func (c *Command) CheckArgs(args []string) error {
	if len(args) < c.min || (c.max >= 0 && len(args) > c.max) {
		return usagef("%s needs the arguments %s", c.Name, c.Args)
	}
	return nil
}

// negativeNumber is what the parser says about an argument such as -5, which it takes for a flag.
var negativeNumber = regexp.MustCompile(`^unknown shorthand flag: '\d'`)

// FlagError says in the words of this program what the parser of flags found wrong.
func FlagError(err error) error {
	text := err.Error()
	if negativeNumber.MatchString(text) {
		text += ": write -- before a negative number"
	}
	return usagef("%s", text)
}

// Check finds the usage errors of Execute without a cluster.
func (c *Command) Check(args []string, flags *pflag.FlagSet) error {
	_, err := c.parse(args, flags)
	return err
}

// Execute runs the command. flags are those that AddFlags added, parsed.
func (c *Command) Execute(ctx context.Context, env *Env, args []string, flags *pflag.FlagSet) error {
	in, err := c.parse(args, flags)
	if err != nil {
		return err
	}
	return c.run(ctx, env, in)
}

func (c *Command) parse(args []string, flags *pflag.FlagSet) (*input, error) {
	if err := c.CheckArgs(args); err != nil {
		return nil, err
	}
	in := &input{flags: flags}
	escaped := in.flag("escaped") == "true"
	for _, arg := range args {
		raw := []byte(arg)
		if escaped {
			var err error
			if raw, err = shell.Unescape(arg); err != nil {
				return nil, usagef("%v", err)
			}
		}
		in.args = append(in.args, raw)
	}
	if err := in.checkHashKey(); err != nil || c.check == nil {
		return in, err
	}
	return in, c.check(in)
}

// errorOf drops the result of a function that reads input.
func errorOf[T any](_ T, err error) error { return err }

// input is what a command was called with.
type input struct {
	args  [][]byte
	flags *pflag.FlagSet
}

// checkHashKey checks the first argument, which is a hash key wherever there is one.
func (in *input) checkHashKey() error {
	if len(in.args) == 0 {
		return nil
	}
	if err := keys.CheckHashKey(in.args[0]); err != nil {
		return usagef("%v", err)
	}
	return nil
}

// flag is the text of a flag, "" when the command has none of that name.
func (in *input) flag(name string) string {
	if f := in.flags.Lookup(name); f != nil {
		return f.Value.String()
	}
	return ""
}

func (in *input) given(name string) bool { return in.flags.Changed(name) }

func (in *input) dryRun() bool { return in.flag("dry-run") == "true" }

// bytes is a flag that holds bytes, nil when it was not given.
func (in *input) bytes(name string) ([]byte, error) {
	if !in.given(name) {
		return nil, nil
	}
	if in.flag("escaped") != "true" {
		return []byte(in.flag(name)), nil
	}
	raw, err := shell.Unescape(in.flag(name))
	if err != nil {
		return nil, usagef("--%s: %v", name, err)
	}
	return raw, nil
}

// ttl is the flag --ttl, in whole seconds.
func (in *input) ttl() (time.Duration, error) {
	d, err := in.flags.GetDuration("ttl")
	if err != nil {
		return 0, err
	}
	if d%time.Second != 0 {
		return 0, usagef("--ttl %s: the TTL must be whole seconds", d)
	}
	return d, nil
}

func ttlFlag(flags *pflag.FlagSet) {
	flags.Duration("ttl", 0, "time to live in whole seconds, such as 90s or 24h; 0s = the table's default_ttl, or no expiry")
}

// positiveTTL is --ttl where a negative one has no meaning.
func (in *input) positiveTTL() (time.Duration, error) {
	d, err := in.ttl()
	if err == nil && d < 0 {
		return 0, usagef("--ttl %s is negative", d)
	}
	return d, err
}

// Commands lists the commands on rows, in the order of the help.
func Commands() []*Command {
	return slices.Concat(readCommands(), writeCommands(), checkCommands())
}

// Find returns the command of a name, nil when there is none.
func Find(name string) *Command {
	for _, c := range Commands() {
		if c.Name == name {
			return c
		}
	}
	return nil
}

// wouldDo prints what a dry run would have done with rows of one hash key.
func wouldDo(env *Env, what string, hash []byte, sorts ...[]byte) error {
	sort := []byte(nil)
	if len(sorts) > 0 {
		sort = sorts[0]
	}
	partition := keys.PartitionOf(keys.Hash(keys.RouteKey(hash, sort)), int32(env.Table.Partitions()))
	names := make([]string, len(sorts))
	for i, s := range sorts {
		names[i] = shell.Quote(s)
	}
	rows := strings.Join(append([]string{shell.Quote(hash)}, names...), " ")
	d := dryRun{DryRun: true, What: what, Table: env.Table.Name(), Partition: partition, Hash: hash, Sorts: texts(sorts)}
	return env.Out.Line(d, fmt.Sprintf("would %s %s in partition %d of %s", what, rows, partition, d.Table))
}

// dryRun is what is printed instead of doing it.
type dryRun struct {
	DryRun    bool         `json:"dry_run"`
	What      string       `json:"what"`
	Table     string       `json:"table"`
	Partition int32        `json:"partition"`
	Hash      quote.Text   `json:"hash_key"`
	Sorts     []quote.Text `json:"sort_keys"`
}
