// Pegasus is the project's single binary: it runs a node (pegasus server) and all operator commands.
// The commands are in cmd/internal/cli, and docs/reference/cli.md describes them.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	_ "time/tzdata" // zone names must work in an image that has only this binary

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
)

// buildVersion is set by the linker: -X main.buildVersion=VERSION.
var buildVersion string

func main() {
	app.BuildVersion = buildVersion
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// The first signal starts a graceful shutdown. The second has no handler, and kills the process.
	context.AfterFunc(ctx, stop)
	os.Exit(cli.New(os.Stdin, os.Stdout, os.Stderr).Run(ctx, os.Args[1:]))
}
