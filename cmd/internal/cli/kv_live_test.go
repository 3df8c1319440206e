package cli_test

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/shell"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
)

// The commands on rows, through the SDK and over the clients' protocol, against a cluster in memory.
func TestRowsOverTheProtocol(t *testing.T) {
	fakes, err := clienttest.Start(clienttest.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer fakes.Close()
	if err := fakes.CreateTable("users", 4); err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		line string
		code int
		want string
	}{
		{"kv set users alice name Alice", 0, ""},
		{"kv get users alice name", 0, "Alice"},
		{"kv ttl users alice name", 0, ""},
		{"kv get users alice nothing", 3, "not found"},
		{"kv get nowhere a b", 3, "does not exist: see pegasus table ls"},
		{"kv mset users alice city Fes zip 30000 --ttl 1h", 0, ""},
		{"kv mget users alice zip name nothing", 0, "alice     zip       30000\nalice     name      Alice"},
		{"kv scan users alice", 0, "alice  city  Fes\nalice  name  Alice\nalice  zip  30000\n"},
		{"kv scan users alice --start d --stop zip", 0, "alice  name  Alice\n"},
		{"kv scan users --sort-prefix zi --keys-only", 0, "alice  zip\n"},
		{"kv count users", 0, "3"},
		{"kv count users alice", 0, "3"},
		{"kv count users alice --sort-prefix c", 0, "1"},
		{"kv incr users alice visits 5", 0, "5"},
		{"kv incr users alice visits -- -2", 0, "3"},
		{"kv incr users alice name", 1, "invalid request"},
		{"kv cas users alice name Al --if bytes_equal --operand Alice", 0, "set: the value was Alice"},
		{"kv cas users alice name Al --if bytes_equal --operand Alice", 3, "the condition does not hold"},
		{"kv del users alice city zip", 0, ""},
		{"kv count users alice", 0, "2"},
	} {
		var stdout, stderr bytes.Buffer
		words, err := shell.Split(row.line + " --meta " + strings.Join(fakes.Metas(), ","))
		if err != nil {
			t.Fatal(err)
		}
		// --meta must stand before a -- that ends the flags.
		words = append(words[len(words)-2:], words[:len(words)-2]...)
		code := cli.New(strings.NewReader(""), &stdout, &stderr).Run(context.Background(), words)
		said := stdout.String() + stderr.String()
		if code != row.code || !strings.Contains(said, row.want) {
			t.Errorf("%s: code %d, want %d with %q:\n%s", row.line, code, row.code, row.want, said)
		}
	}
}
