package readiness

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
	"github.com/pegasuskv/pegasus/internal/rules/takeover"
)

// Kinds of Difference. The code of its finding is "standby-" and the kind.
var Kinds = []string{
	// Finding: A table of the writer has no link to the standby. Remedy: Add a link for the table, or pair the
	// clusters. Severity: at-risk.
	"tables",
	// Finding: A table has other settings at the standby than at the writer. Remedy: Run the command that the finding
	// prints. Severity: at-risk.
	"envs",
	// Finding: The writer and the standby differ in their grants or tokens. Remedy: Run the command that the finding
	// prints. Severity: at-risk.
	"grants",
	// Finding: The standby lacks a backup schedule that the writer has. Remedy: Run the command that the finding
	// prints. Severity: at-risk.
	"schedules",
	// Finding: The standby lacks a log archive that the writer has. Remedy: Run the command that the finding prints.
	// Severity: at-risk.
	"archives",
	// Finding: Only the writer has a change feed of a table. Remedy: Give the standby a feed too. Severity: at-risk.
	"feeds",
	// Finding: The standby's nodes are configured differently from the writer's, in a key that matters after a
	// takeover. Remedy: Configure the key alike at both clusters, and restart the nodes that you change. See
	// docs/reference/links.md#settings-that-a-takeover-needs. Severity: warning or at-risk.
	"settings",
	// Finding: Nodes of the standby lack a client CA that an application uses at the writer. Remedy: Append that CA to
	// the `tls.client_ca_file` of those nodes. Severity: at-risk.
	"certificates",
}

// Difference is something that no link copies, and in which a writer and its standby differ.
type Difference struct {
	Kind string `json:"kind"`
	What string `json:"what"`
	Fix  string `json:"fix"` // a command, if there is one; upper-case words are for the operator to fill in
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_@%+=:,./-]+$`)

// Word quotes text as one word of a shell command.
func Word(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// comparison collects the differences of one direction.
type comparison struct {
	*direction
	pair       *admin.Pair // nil without one
	onlyLinked bool
	kind       string
	told       map[string]bool // see once
	found      []Difference
	warnings   []admin.Finding
	lacking    func() ([]admin.Finding, error) // takeover.Check, once
}

func (r *Report) compare(ctx context.Context, d *direction, q *Query, told map[string]bool) {
	c := &comparison{direction: d, pair: r.Pair, onlyLinked: q.Group != "" || r.Pair != nil, told: told}
	c.lacking = sync.OnceValues(func() ([]admin.Finding, error) {
		return takeover.Check(ctx, takeover.Site{Name: d.writer.Name, Sender: d.writer.Control}, takeover.Site{Name: d.standby.Name, Sender: d.standby.Control})
	})
	checks := []func(context.Context) error{c.unlinked, c.envs, c.grants, c.schedules, c.archives, c.feeds, c.settings, c.settings}
	if r.Pair != nil {
		checks = append(checks[:3], c.pairedSchedules, c.pairedArchives, c.pairedFeeds, c.settings, c.settings)
	}
	if d.writer.err == nil && d.standby.err == nil {
		r.judgeStandby(c)
	}
	for i, kind := range Kinds {
		if slices.Contains(q.Ignore, kind) {
			continue
		}
		for _, s := range []*site{d.writer, d.standby} {
			if text := fmt.Sprintf("tables, envs, grants and schedules cannot be compared, because cluster %s cannot be read", s.Name); s.err != nil {
				r.Unknown = []string{text}
				return
			}
		}
		c.kind = kind
		if err := checks[i](ctx); err != nil {
			if text := fmt.Sprintf("%s cannot be compared (--ignore %[1]s leaves them out): %v", kind, err); !slices.Contains(r.Unknown, text) {
				r.Unknown = append(r.Unknown, text)
			}
		}
	}
	r.Differences = append(r.Differences, c.found...)
	r.Warnings = append(r.Warnings, c.warnings...)
}

// judgeStandby adds what the standby says about its own health, which --ignore never leaves out.
func (r *Report) judgeStandby(c *comparison) {
	list, err := c.lacking()
	if err != nil {
		r.Unknown = append(r.Unknown, fmt.Sprintf("the health and the settings of %s cannot be checked: %v", c.standby.Name, err))
	}
	i := slices.IndexFunc(list, func(f admin.Finding) bool { return f.Code == takeover.CodeStopped })
	if i < 0 {
		return
	}
	f := list[i]
	r.Stopped = append(r.Stopped, f)
	for i := range r.Links {
		if k := &r.Links[i]; k.Standby == c.standby.Name {
			text := f.What + "; " + f.Fix
			k.TakeOver = No
			k.Codes = append(k.Codes, f.Code)
			k.Problems = append(k.Problems, text)
			k.Summaries = append(k.Summaries, text)
		}
	}
}

// add records a difference that a command at the standby fixes.
func (c *comparison) add(what string, command ...string) {
	c.found = append(c.found, Difference{c.kind, what, c.standby.command(command...)})
}

// command returns a command line for the cluster.
func (s *Site) command(args ...string) string {
	line := "pegasus"
	for _, arg := range args {
		line += " " + Word(arg)
	}
	return line + " " + s.Flag
}

// both reads the same of the writer and of the standby.
func both[T any](c *comparison, read func(Control) (T, error)) (writer, standby T, err error) {
	if writer, err = read(c.writer.Control); err != nil {
		return writer, standby, fmt.Errorf("cluster %s: %w", c.writer.Name, err)
	}
	if standby, err = read(c.standby.Control); err != nil {
		err = fmt.Errorf("cluster %s: %w", c.standby.Name, err)
	}
	return writer, standby, err
}

func (c *comparison) tablesOf(ctx context.Context) (writer, standby []admin.Table, err error) {
	return both(c, func(s Control) ([]admin.Table, error) { return s.Tables(ctx, false) })
}

func named(tables []admin.Table, name string) *admin.Table {
	if i := slices.IndexFunc(tables, func(t admin.Table) bool { return t.Name == name }); i >= 0 {
		return &tables[i]
	}
	return nil
}

func (c *comparison) unlinked(ctx context.Context) error {
	if c.onlyLinked {
		return nil
	}
	tables, there, err := c.tablesOf(ctx)
	linked := map[string]bool{}
	for _, k := range c.writer.links {
		_, known := c.standby.links[k.Name]
		_, selected := c.tables[k.Table]
		linked[k.Table] = linked[k.Table] || selected || known && (k.Remote == c.standby.Name || c.standby.links[k.Name].Remote == c.writer.Name)
	}
	for _, t := range tables {
		if linked[t.Name] || err != nil {
			continue
		}
		fix := fmt.Sprintf("add a link with table: %s, from: %s, to: %s and direction: standby, then pegasus link apply -f FILE --all", t.Name, c.writer.Name, c.standby.Name)
		if named(there, t.Name) == nil {
			fix = fmt.Sprintf("pegasus table create %s --partitions %d %s; %s", Word(t.Name), t.Partitions, c.standby.Flag, fix)
		}
		c.found = append(c.found, Difference{c.kind, fmt.Sprintf("table %s of %s has no link to %s", t.Name, c.writer.Name, c.standby.Name), fix})
	}
	return err
}

func (c *comparison) envs(ctx context.Context) error {
	tables, standbys, err := c.tablesOf(ctx)
	for _, t := range tables {
		there := named(standbys, c.tables[t.Name])
		if there == nil || c.sharesTable(t.Name) {
			continue
		}
		for _, env := range slices.Sorted(maps.Keys(t.Envs)) {
			if value := t.Envs[env]; there.Envs[env] != value && !pairing.StaysLocal(env) {
				c.add(fmt.Sprintf("table %s has %s=%q at %s, and %q at %s", t.Name, env, value, c.writer.Name, there.Envs[env], c.standby.Name),
					"table", "env", "set", there.Name, env+"="+value)
			}
		}
		for _, env := range slices.Sorted(maps.Keys(there.Envs)) {
			if _, wanted := t.Envs[env]; !wanted && !pairing.StaysLocal(env) {
				c.add(fmt.Sprintf("table %s has %s=%q only at %s", there.Name, env, there.Envs[env], c.standby.Name), "table", "env", "unset", there.Name, env)
			}
		}
	}
	return err
}

// covers reports whether something that is about those tables matters.
func (c *comparison) covers(is func(table string) bool) bool {
	return !c.onlyLinked || slices.ContainsFunc(slices.Collect(maps.Keys(c.tables)), is)
}

func (c *comparison) schedules(ctx context.Context) error {
	list, there, err := both(c, func(s Control) ([]admin.Schedule, error) { return s.Schedules(ctx) })
	for _, s := range list {
		var spec create.Spec // a restore test names its tables in the same way
		_ = json.Unmarshal(s.Spec, &spec)
		if err != nil || s.Paused != "" || !c.covers(func(table string) bool { return len(spec.Tables) == 0 || slices.Contains(spec.Tables, table) }) {
			continue
		}
		command := []string{"backup", "schedule", "set", s.Name, "--cron", s.Cron, "--to", "URL", "--cluster"}
		if len(spec.Tables) > 0 {
			command = append(command[:len(command)-1], "--tables", strings.Join(spec.Tables, ","))
		}
		if spec.KeepLast > 0 {
			command = append(command, "--keep", strconv.Itoa(spec.KeepLast))
		}
		if spec.KeepSeconds > 0 {
			command = append(command, "--keep-for", (time.Duration(spec.KeepSeconds) * time.Second).String())
		}
		if spec.NoLog {
			command = append(command, "--no-log")
		}
		if spec.Archive {
			command = append(command, "--archive")
		}
		if spec.Lock != 0 {
			command = append(command, "--lock", spec.Lock.Duration().String())
		}
		if s.Kind == restore.RehearsalKind {
			command = append(command, "--rehearse")
		}
		var own create.Spec
		switch i := slices.IndexFunc(there, func(o admin.Schedule) bool { return o.Name == s.Name }); {
		case i < 0:
			c.add(fmt.Sprintf("%s lacks the schedule %s", c.standby.Name, s.Name), command...)
		case there[i].Paused != "":
			c.add(fmt.Sprintf("schedule %s is paused at %s", s.Name, c.standby.Name), "backup", "schedule", "resume", s.Name)
		case json.Unmarshal(there[i].Spec, &own) != nil || there[i].Kind != s.Kind || there[i].Cron != s.Cron || len(own.Tables) != 0 && !c.backsUp(&own, &spec):
			c.add(fmt.Sprintf("schedule %s has other times or tables at %s", s.Name, c.standby.Name), command...)
		case spec.Archive && !own.Archive:
			c.add(fmt.Sprintf("schedule %s archives no log at %s", s.Name, c.standby.Name), command...)
		}
	}
	return err
}

// backsUp reports whether a standby's list of tables has all linked ones that the writer's spec has.
func (c *comparison) backsUp(own, wanted *create.Spec) bool {
	for table, there := range c.tables {
		if (len(wanted.Tables) == 0 || slices.Contains(wanted.Tables, table)) && !slices.Contains(own.Tables, there) {
			return false
		}
	}
	return true
}

func (c *comparison) archives(ctx context.Context) error {
	list, there, err := both(c, func(s Control) ([]admin.Stream, error) { return s.Streams(ctx) })
	archives := func(list []admin.Stream, table string) bool {
		return slices.ContainsFunc(list, func(s admin.Stream) bool {
			return s.Table == table && s.Live() && strings.HasPrefix(s.Name, "archive/")
		})
	}
	for _, table := range slices.Sorted(maps.Keys(c.tables)) {
		if err == nil && archives(list, table) && !archives(there, c.tables[table]) {
			c.add(fmt.Sprintf("table %s has a log archive only at %s", table, c.writer.Name), "archive", "start", c.tables[table], "--to", "URL")
		}
	}
	return err
}

func (c *comparison) feeds(ctx context.Context) error {
	list, there, err := both(c, func(s Control) ([]admin.Feed, error) { return s.Feeds(ctx) })
	for _, f := range list {
		if table, linked := c.tables[f.Table]; err == nil && linked && !slices.ContainsFunc(there, func(o admin.Feed) bool { return o.Table == table }) {
			c.found = append(c.found, Difference{c.kind, fmt.Sprintf("table %s has the change feed %s only at %s", f.Table, f.Name, c.writer.Name),
				fmt.Sprintf("add a feed with table: %s and from: %s, then pegasus link apply -f FILE --all", table, c.standby.Name)})
		}
	}
	return err
}

// settings adds what package takeover finds: the client CAs under the kind certificates, and the rest under settings.
func (c *comparison) settings(context.Context) error {
	list, _ := c.lacking() // judgeStandby reports the error
	for _, f := range list {
		switch {
		case f.Code == takeover.CodeStopped:
		case (f.Code == takeover.CodeCertificates) != (c.kind == "certificates"):
		case f.Table() != "" && c.tables[f.Table()] != f.Table(): // the standby's table of that name is not its copy
		case f.Severity == admin.SeverityWarning:
			c.warnings = append(c.warnings, f)
		default:
			c.found = append(c.found, Difference{c.kind, f.What, f.Fix})
		}
	}
	return nil
}
