// Pegasus is the one binary of the project: a node of a cluster (pegasus server), and every verb that an operator or a curious
// user needs around it. pegasus --help lists them.
//
// Every verb that prints data takes -o table|json|yaml; every verb that changes something takes --dry-run. The exit code is 0 when
// it worked, 1 when it failed, 2 when it was called wrongly, 3 when a precondition does not hold, 10 when it found something
// unhealthy.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
)

// buildVersion is set by the linker: -X main.buildVersion=VERSION.
var buildVersion string

func main() {
	app.BuildVersion = buildVersion
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// The first signal asks to end in order. The second one finds no handler any more, and ends the process at once.
	context.AfterFunc(ctx, stop)
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// run carries out one command line and returns its exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	return cli.New(os.Stdin, stdout, stderr).Run(ctx, args)
}
