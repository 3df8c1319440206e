package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"golang.org/x/term"
	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/cmd/internal/config"
	"github.com/pegasuskv/pegasus/cmd/internal/progress"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/blob"
)

// app is what the verbs of one command line share: the streams, the client's configuration, and the ways to a cluster, which
// tests replace.
type app struct {
	root           func(*app) *cobra.Command
	stdin          io.Reader
	stdout, stderr io.Writer

	// client and out are set before a verb runs.
	client config.ClientKeys
	out    render.Printer
	// began is set when the arguments were found to be well-formed and a verb runs: errors before that are errors of usage.
	began bool

	// connect makes a connection to the cluster that the configuration names.
	connect func(config.ClientKeys) (cluster, error)
	// poll is the pause between two looks at something that is waited for.
	poll time.Duration
}

// makeApp returns an App that runs the command tree built by root.
func makeApp(root func(*app) *cobra.Command, stdin io.Reader, stdout, stderr io.Writer) *app {
	return &app{root: root, stdin: stdin, stdout: stdout, stderr: stderr, connect: connect, poll: time.Second}
}

// run carries out one command line and returns its exit code.
func (a *app) run(ctx context.Context, args []string) int {
	root := a.root(a)
	root.SetArgs(args)
	root.SetIn(a.stdin)
	root.SetOut(a.stdout)
	root.SetErr(a.stderr)
	ran, err := root.ExecuteContextC(blob.OnRetry(ctx, a.retryNotice()))
	if err == nil {
		return exitOK
	}
	if err == errUnhealthy { // the verb has said it all
		return exitUnhealthy
	}
	what := explained(err)
	if ctx.Err() != nil && what != interrupted { // the interrupt is why, and the error what it was waiting for
		what = interrupted + ": " + what
	}
	fmt.Fprintf(a.stderr, "pegasus: %s\n", what)
	if !a.began {
		fmt.Fprintf(a.stderr, "See: %s --help\n", ran.CommandPath())
		return exitUsage
	}
	return exitCode(err)
}

// retryNotice returns a function that says, now and then, why a command is waiting for remote storage.
func (a *app) retryNotice() func(error) {
	sometimes := &rate.Sometimes{Interval: 30 * time.Second}
	return func(err error) {
		if err != nil && a.out.Out != nil { // a server has no printer, and logs its retries
			sometimes.Do(func() { fmt.Fprintf(a.stderr, "pegasus: retrying after: %v\n", err) })
		}
	}
}

// begin reads the client's configuration for the verb that is about to run.
func (a *app) begin(cmd *cobra.Command) error {
	cfg := config.DefaultClient()
	if _, err := config.Load(&cfg, clientFile(), cmd.Flags()); err != nil {
		return err
	}
	if err := cfg.Validate(); err != nil {
		return err
	}
	a.client = cfg.Client
	a.out = render.Printer{Out: a.stdout, Form: cfg.Client.Output}
	a.began = true
	return nil
}

// clientFile is the client's configuration file, "" when there is none. One that is named must exist; the one in the user's
// configuration directory may.
func clientFile() string {
	if named := os.Getenv(config.EnvClientFile); named != "" {
		return named
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return ""
	}
	path := filepath.Join(dir, "pegasus", "client.yaml")
	if _, err := os.Stat(path); err != nil {
		return ""
	}
	return path
}

// interactive says whether there is a person to ask.
func (a *app) interactive() bool { return isTerminal(a.stdin) && isTerminal(a.stderr) }

// isTerminal says whether a stream is one that a person looks at.
func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// buildVersion is set by the build.
var buildVersion string

// version is that of the build, or what the Go tool knows of the module.
func version() string {
	if buildVersion != "" {
		return buildVersion
	}
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Main.Version == "" {
		return "unknown"
	}
	return info.Main.Version
}

// progress returns a bar for something that may take longer than two seconds: nil, which shows nothing, where no person looks at
// the errors' stream.
func (a *app) progress(what string, total int64) *progress.Bar {
	if !isTerminal(a.stderr) {
		return nil
	}
	return progress.New(a.stderr, what, total)
}

// waiting shows a spinner while something is waited for, until the returned function is called.
func (a *app) waiting(what string) (end func()) {
	bar := a.progress(what, 0)
	if bar == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var turning errgroup.Group
	turning.Go(func() error { bar.Spin(ctx); return nil })
	return func() {
		cancel()
		_ = turning.Wait() // Spin returns no error
	}
}
