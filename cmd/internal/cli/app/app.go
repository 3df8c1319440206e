// Package app holds what commands share: the streams and client configuration (App), the connection
// to a cluster, exit codes, common flags, confirmation prompts, and access to jobs, backups and
// bulk-load datasets. It imports no command package.
package app

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"golang.org/x/term"
	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/cmd/internal/progress"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// App is what the commands of one command line share: the streams, the client's configuration, and the ways to a cluster, which
// tests replace.
type App struct {
	// Sites are those of a context with several. Client is then the one that is addressed.
	Sites          []config.Site
	Root           func(*App) *cobra.Command
	Stdin          io.Reader
	Stdout, Stderr io.Writer // they escape control characters: see render.Raw

	// Client and out are set before a command runs.
	Client   config.ClientKeys
	Out      render.Printer
	Contexts config.Contexts
	unchosen bool // there are contexts, but nothing selects a cluster
	// Began is set when the arguments were found to be well-formed and a command runs: errors before that are errors of usage.
	Began bool
	// ChangesMembers is set by a command after which the contexts must learn the members of the control plane.
	ChangesMembers bool

	// Connect makes a connection to the cluster that the configuration names.
	Connect func(config.ClientKeys) (Cluster, error)
	// Poll is the pause between two looks at something that is waited for.
	Poll time.Duration
	// WaitTimeout is --wait-timeout, or 0 if it was not given. It counts from firstWait.
	WaitTimeout time.Duration
	firstWait   time.Time
	used        *used
}

// New returns an App that runs the command tree built by root.
func New(root func(*App) *cobra.Command, stdin io.Reader, stdout, stderr io.Writer) *App {
	a := &App{Root: root, Stdin: stdin, Stdout: render.Escaping(stdout), Stderr: render.Escaping(stderr), Poll: time.Second, used: new(used)}
	a.Connect = a.connectLive
	return a
}

// Run carries out one command line and returns its exit code.
func (a *App) Run(ctx context.Context, args []string) int {
	root := a.Root(a)
	root.SetArgs(args)
	root.SetIn(a.Stdin)
	root.SetOut(a.Stdout)
	root.SetErr(a.Stderr)
	addBuiltins(root)
	endFollowing := a.followMembers(ctx)
	ran, err := root.ExecuteContextC(blob.OnRetry(ctx, a.retryNotice()))
	defer endFollowing(err)
	if err == nil {
		return ExitOK
	}
	if err == ErrUnhealthy { // the verb has said it all
		return ExitUnhealthy
	}
	what := Explained(err)
	if ctx.Err() != nil && what != Interrupted { // the interrupt is why, and the error what it was waiting for
		what = Interrupted + ": " + what
	}
	fmt.Fprintf(a.Stderr, "pegasus: %s\n", what)
	if !a.Began || ran.ValidateRequiredFlags() != nil || ran.ValidateFlagGroups() != nil { // cobra checks these after Begin
		fmt.Fprintf(a.Stderr, "See: %s --help\n", ran.CommandPath())
		return ExitUsage
	}
	return ExitCode(err)
}

// retryNotice returns a function that says, now and then, why a command is waiting for remote storage.
func (a *App) retryNotice() func(error) {
	sometimes := &rate.Sometimes{Interval: 30 * time.Second}
	return func(err error) {
		if err != nil && a.Out.Out != nil { // a server has no printer, and logs its retries
			sometimes.Do(func() { fmt.Fprintf(a.Stderr, "pegasus: retrying after: %v\n", err) })
		}
	}
}

// Begin reads the client's configuration for the command that is about to run.
func (a *App) Begin(cmd *cobra.Command) error { return a.begin(cmd, true) }

// BeginWithoutContext is Begin that applies no context.
func (a *App) BeginWithoutContext(cmd *cobra.Command) error { return a.begin(cmd, false) }

// BeginWithoutClient is the PersistentPreRunE of a command that reads neither the client's file nor its variables.
func (a *App) BeginWithoutClient(cmd *cobra.Command, _ []string) error {
	if err := config.CheckClientFlags(cmd.Flags()); err != nil {
		return err
	}
	a.began()
	return nil
}

func (a *App) began() {
	warnings, _ := config.CheckEnvironment(os.Environ(), false) // config.Load reports the errors
	a.Warn(warnings...)
	a.Began = true
}

func (a *App) begin(cmd *cobra.Command, withContext bool) error {
	cfg := config.DefaultClient()
	origins, err := config.Load(&cfg, clientFile(), cmd.Flags())
	if err != nil {
		return err
	}
	if a.Contexts, err = config.ReadContexts(cfg.Client.ContextsPath()); err == nil && withContext {
		cfg.Client, err = cfg.Client.Resolve(a.Contexts, origins)
	}
	if err != nil {
		return err
	}
	if err := cfg.Validate(); err != nil {
		return origins.Locate(err)
	}
	a.Client = cfg.Client
	if withContext {
		a.Sites = a.Client.Sites(a.Contexts, origins)
		a.unchosen = len(a.Contexts.Contexts) > 0 && a.Contexts.Current == "" && a.Client.Context == "" && origins["client.meta"] == "default"
	}
	a.Out = render.Printer{Out: a.Stdout, Form: cfg.Client.Output}
	if a.Out.Form == render.FormTable && !IsTerminal(a.Stdout) {
		var once sync.Once
		a.Out.Warn = func(text string) { once.Do(func() { a.Warn(text) }) }
	}
	a.began()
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

// Interactive says whether there is a person to ask.
func (a *App) Interactive() bool { return IsTerminal(a.Stdin) && IsTerminal(a.Stderr) }

// IsTerminal says whether a stream is one that a person looks at.
func IsTerminal(stream any) bool {
	if w, ok := stream.(io.Writer); ok {
		stream = render.Raw(w)
	}
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Progress returns a bar for something that may take longer than two seconds: nil, which shows nothing, where no person looks at
// the errors' stream.
func (a *App) Progress(what string, total int64) *progress.Bar {
	if !IsTerminal(a.Stderr) {
		return nil
	}
	return progress.New(render.Raw(a.Stderr), quote.Printable(what), total)
}

// Waiting shows a spinner while something is waited for, until the returned function is called.
func (a *App) Waiting(what string) (end func()) {
	bar := a.Progress(what, 0)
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
