package redis

import (
	"context"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/test/internal/rig"
	"github.com/pegasuskv/pegasus/test/internal/site"
)

// guideBlock matches the blocks that test/manual leaves to this package.
var guideBlock = regexp.MustCompile("(?s)test/redis runs this block -->\n```sh\n(.*?)\n```")

// testGuide runs the block of a guide that starts a gateway, on a free port.
func testGuide(t *testing.T, s *site.Site, page string, tables ...string) {
	text, err := os.ReadFile("../../docs/guides/" + page)
	rig.Must(t, err)
	block := guideBlock.FindSubmatch(text)
	if block == nil {
		t.Fatalf("%s has no block for this test", page)
	}
	for _, table := range tables {
		pegasus(t, s, "table", "create", table, "--partitions", "4", "--if-not-exists")
	}
	addr := freeAddr(t)
	_, port, _ := net.SplitHostPort(addr)
	for line := range strings.Lines(strings.ReplaceAll(string(block[1]), "6379", port)) {
		line, comment, _ := strings.Cut(line, "#")
		_, want, _ := strings.Cut(strings.TrimSpace(comment), "prints ")
		switch args := script(line)[0]; {
		case args[len(args)-1] == "&":
			serve(t, s.Command(context.Background(), args[1:len(args)-1]...), addr)
		case args[0] == "pegasus":
			checkPrints(t, exec.Command(s.Binary, append(args[1:], "--meta", s.Meta)...), want)
		default:
			checkPrints(t, exec.Command(tool(t, args[0]), args[1:]...), want)
		}
	}
}

func checkPrints(t *testing.T, cmd *exec.Cmd, word string) {
	t.Helper()
	if got := output(t, cmd); !slices.Contains(strings.Fields(got), word) {
		t.Errorf("%s: got %q, want %q", cmd, got, word)
	}
}
