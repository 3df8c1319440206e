package kv_test

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/cmd/internal/shell"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// session uses the table users, filled by lines.
func session(t *testing.T, form string, fill ...string) (*kv.Session, *clienttest.Cluster, *bytes.Buffer) {
	t.Helper()
	store, err := clienttest.Start(clienttest.Options{Nodes: 1})
	testenv.Must(t, err)
	t.Cleanup(store.Close)
	testenv.Must(t, store.CreateTable("users", 4))
	c, err := client.Open(t.Context(), client.Options{Metas: store.Metas()})
	testenv.Must(t, err)
	t.Cleanup(func() { c.Close() })
	var out bytes.Buffer
	s := &kv.Session{
		Open:   c.Table,
		Tables: func(context.Context) ([]string, error) { return []string{"users", "orders"}, nil },
		Out:    render.Printer{Out: &out, Form: form},
	}
	if err := s.Use(context.Background(), "users"); err != nil {
		t.Fatal(err)
	}
	for _, line := range fill {
		if err := runLine(s, line); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
	}
	out.Reset()
	return s, store, &out
}

func runLine(s *kv.Session, line string) error {
	words, err := shell.Split(line)
	if err != nil {
		return err
	}
	return s.Run(context.Background(), words)
}

var people = []string{`set alice name "Alice A."`, "mset bob name Bob city Fes", `set bob raw \x00\xff`, "set bob session 1 --ttl 90s"}

func TestLines(t *testing.T) {
	for _, row := range []struct{ line, want string }{
		{"get alice name", "Alice A.\n"},
		{"GET alice name", "Alice A.\n"},
		{`get bob raw`, `\x00\xff` + "\n"},
		{`get bob raw --raw`, "\x00\xff"},
		{"set alice city Ulm", "OK\n"},
		{"ttl bob session", "1m30s\n"},
		{"ttl bob name", "for ever\n"},
		{"mget bob name city nothing", "HASH KEY  SORT KEY  VALUE\nbob       name      Bob\nbob       city      Fes\n"},
		{"scan bob --start city --stop raw", "bob  city  Fes\nbob  name  Bob\n"},
		{"scan --hash-prefix al", "alice  name  \"Alice A.\"\n"},
		{"scan bob --sort-contains am --keys-only", "bob  name\n"},
		{"scan bob --limit 1", "bob  city  Fes\n"},
		{"count", "5\n"},
		{"count bob", "4\n"},
		{"count bob --sort-prefix na", "1\n"},
		{"incr bob visits", "1\n"},
		{"incr bob visits -- -5", "-5\n"},
		{"cas bob lock me --if not_exist", "set: there was no row\n"},
		{"cas bob name B --if bytes_equal --operand Bob", "set: the value was Bob\n"},
		{"del bob name city", "OK\n"},
		{"del bob --all", "4\n"},
		{"del bob --all --dry-run", "would delete all rows of bob in partition 0 of users\n"},
		{"set bob photo --file testdata/value", "OK\n"},
		{"del bob name city --dry-run", "would delete bob name city in partition 0 of users\n"},
		{"set bob x y --dry-run", "would set bob x in partition 0 of users\n"},
		{"tables", "users\norders\n"},
	} {
		s, _, out := session(t, render.FormTable, people...)
		if err := runLine(s, row.line); err != nil {
			t.Errorf("%s: %v", row.line, err)
		} else if out.String() != row.want {
			t.Errorf("%s:\n%swant:\n%s", row.line, out, row.want)
		}
	}
}

// Scripts must get every byte (kv.U1).
func TestJSON(t *testing.T) {
	for _, row := range []struct{ line, want string }{
		{"get alice name", "{\n  \"value\": \"Alice A.\"\n}\n"},
		{"get bob raw", "{\n  \"value\": {\n    \"base64\": \"AP8=\"\n  }\n}\n"},
		{"scan bob --sort-prefix r", `{"hash_key":"bob","sort_key":"raw","value":{"base64":"AP8="}}` + "\n"},
		{"scan bob --sort-prefix r --keys-only", `{"hash_key":"bob","sort_key":"raw"}` + "\n"},
		{"count bob", "{\n  \"rows\": 4\n}\n"},
		{"ttl bob session", "{\n  \"ttl_seconds\": 90\n}\n"},
		{"mget bob none", "[]\n"},
		{"set a b c", `{"ok":true}` + "\n"},
		{"cas bob name x --if not_exist --check-sort zz", "{\n  \"set\": true,\n  \"existed\": false,\n  \"value_before\": \"\"\n}\n"},
	} {
		s, _, out := session(t, render.FormJSON, people...)
		if err := runLine(s, row.line); err != nil {
			t.Errorf("%s: %v", row.line, err)
		} else if out.String() != row.want {
			t.Errorf("%s:\n%swant:\n%s", row.line, out, row.want)
		}
	}
}

func TestMistakes(t *testing.T) {
	for _, row := range []struct{ line, want string }{
		{"get alice", "get needs the arguments HASH SORT"},
		{"nonsense", "unknown command nonsense"},
		{"get a b --nonsense", "unknown flag: --nonsense"},
		{"set a b c --ttl 1500ms", "whole seconds"},
		{"set a b c --ttl -1s", "is negative"},
		{"set a b", "either VALUE or --file"},
		{"set a b c --file x", "either VALUE or --file"},
		{"set a b --file -", "standard input is in use for commands"},
		{"del a", "either SORT... or --all"},
		{"del a b --all", "either SORT... or --all"},
		{"mset a b c d", `"d" has none`},
		{"incr a b five", `"five" is not a 64-bit integer`},
		{"cas a b c", "--if is required"},
		{"cas a b c --if equal", `--if "equal" is not one of`},
		{"put a b c", "unknown command put, did you mean set?"},
		{"incr a b -5", "write -- before a negative number"},
		{"set a b c --ttl 60", "write a number with its unit"},
		{"scan --limit -1", "--limit -1 is negative"},
		{"cas a b c --if int_less", "--operand"},
		{"cas a b c --if exist --operand x", "--operand"},
		{"scan --start a", "--start bounds the sort keys of one hash key"},
		{"scan a --hash-prefix b", "omit HASH"},
		{"scan a --sort-prefix b --sort-contains c", "cannot be combined"},
		{`set 'a\q' b c -e`, "is not a valid escape"},
		{"get " + strings.Repeat("x", 65535) + " b", "at most 65534"},
		{"use", "use needs the argument TABLE"},
		{"help nonsense", "no help for nonsense"},
	} {
		s, store, _ := session(t, render.FormTable)
		err := runLine(s, row.line)
		if err == nil || !kv.IsUsage(err) || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%.40s: got %v, want a mistake in the call with %q", row.line, err, row.want)
		}
		if store.Rows("users") != 0 {
			t.Errorf("%.40s: rows were written", row.line)
		}
	}
}

func TestOutcomes(t *testing.T) {
	s, store, _ := session(t, render.FormTable, people...)
	if err := runLine(s, "get no row"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("get of no row: %v", err)
	}
	if err := runLine(s, "cas alice name x --if not_exist"); !errors.Is(err, kv.ErrConditionFailed) {
		t.Errorf("condition that fails: %v", err)
	}
	store.SetFault(func(clienttest.Request) clienttest.Action { return clienttest.Answer(wire.ErrACLDeny) })
	for _, line := range []string{"get a b", "ttl a b", "mget a b", "scan", "count", "count a", "set a b c", "mset a b c", "del a b", "del a b c", "del a --all", "incr a b", "cas a b c --if exist"} {
		if err := runLine(s, line); !errors.Is(err, client.ErrDenied) {
			t.Errorf("%s: %v, want the store's error", line, err)
		}
	}
}

// A dry run of each command that changes rows changes none (kv.U2).
func TestDryRuns(t *testing.T) {
	s, store, out := session(t, render.FormTable, people...)
	before := store.Rows("users")
	for _, line := range []string{"set a b c", "mset a b c d e", "del bob name", "del bob name city", "del bob --all", "incr bob n", "cas bob name x --if exist"} {
		out.Reset()
		if err := runLine(s, line+" --dry-run"); err != nil {
			t.Errorf("%s: %v", line, err)
		}
		if !strings.HasPrefix(out.String(), "would ") || strings.Count(out.String(), "\n") != 1 {
			t.Errorf("%s: said %q", line, out)
		}
	}
	out.Reset()
	err := runLine(s, "get bob name")
	value := strings.TrimSpace(out.String())
	if store.Rows("users") != before || value != "Bob" || err != nil {
		t.Errorf("%d rows, name %q, %v", store.Rows("users"), value, err)
	}
}

func TestHelp(t *testing.T) {
	s, _, out := session(t, render.FormTable)
	if err := runLine(s, "help"); err != nil {
		t.Fatal(err)
	}
	for _, c := range kv.Commands() {
		if !strings.Contains(out.String(), c.Name+" "+c.Args) {
			t.Errorf("help lacks %s", c.Name)
		}
		out.Reset()
		if err := runLine(s, "help "+c.Name); err != nil || !strings.Contains(out.String(), c.Example[0]) {
			t.Errorf("help %s: %v, %q", c.Name, err, out)
		}
		_ = runLine(s, "help")
	}
}

// Examples in the help must be lines that the shell takes.
func TestExamplesParse(t *testing.T) {
	for _, c := range kv.Commands() {
		for _, example := range c.Example {
			line, _, _ := strings.Cut(example, " > ")
			s, _, _ := session(t, render.FormTable, people...)
			if err := runLine(s, line); kv.IsUsage(err) {
				t.Errorf("example %q: %v", example, err)
			}
		}
	}
}

func TestComplete(t *testing.T) {
	s, _, _ := session(t, render.FormTable)
	for _, row := range []struct {
		before []string
		prefix string
		want   []string
	}{
		{nil, "s", []string{"scan", "set"}},
		{[]string{"use"}, "o", []string{"orders"}},
		{[]string{"help"}, "ca", []string{"cas"}},
		{[]string{"scan", "a"}, "--st", []string{"--start", "--stop"}},
		{[]string{"cas", "a", "b", "c", "--if"}, "int_g", []string{"int_greater_or_equal", "int_greater"}},
		{[]string{"get"}, "x", nil},
	} {
		if got := s.Complete(row.before, row.prefix); !slices.Equal(got, row.want) {
			t.Errorf("after %q, %q completes to %q, want %q", row.before, row.prefix, got, row.want)
		}
	}
}

func TestWithoutTable(t *testing.T) {
	s := &kv.Session{Out: render.Printer{Out: &bytes.Buffer{}}}
	if err := runLine(s, "get a b"); !kv.IsUsage(err) || s.Prompt() != "> " {
		t.Errorf("prompt %q, %v", s.Prompt(), err)
	}
	if err := runLine(s, "exit"); !errors.Is(err, shell.ErrExit) {
		t.Errorf("exit: %v", err)
	}
}

// Each name has the outcome that it promises for the value 15, with the operands 1, 15 and 5.
func TestConditions(t *testing.T) {
	want := map[string]string{
		"not_exist": "n", "not_exist_or_empty": "n", "exist": "y", "not_empty": "y",
		"match_anywhere": "yyy", "match_prefix": "yyn", "match_postfix": "nyy",
		"bytes_less": "nny", "bytes_less_or_equal": "nyy", "bytes_equal": "nyn", "bytes_greater_or_equal": "yyn", "bytes_greater": "ynn",
		"int_less": "nnn", "int_less_or_equal": "nyn", "int_equal": "nyn", "int_greater_or_equal": "yyy", "int_greater": "yny",
	}
	s, _, _ := session(t, render.FormTable, "set a n 15")
	got := map[string]string{}
	for _, name := range kv.Conditions {
		for _, operand := range []string{"", "--operand 1", "--operand 15", "--operand 5"} {
			if err := runLine(s, "cas a b c --check-sort n --if "+name+" "+operand); err == nil {
				got[name] += "y"
			} else if errors.Is(err, kv.ErrConditionFailed) {
				got[name] += "n"
			}
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}
