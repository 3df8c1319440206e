package console_test

import (
	"context"
	"flag"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
)

var (
	update = flag.Bool("update", false, "rewrite docs/console.png")
	shots  = flag.String("screenshots", "", "directory for a screenshot of each page that a test sees")
)

// TestMain lets the test binary stand in for pegasus, which saves linking a second one.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "pegasus" {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		context.AfterFunc(ctx, stop)
		os.Exit(cli.New(os.Stdin, os.Stdout, os.Stderr).Run(ctx, os.Args[1:]))
	}
	code := m.Run()
	closeBrowser()
	os.Exit(code)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
