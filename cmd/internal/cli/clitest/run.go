package clitest

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// Result is what one command line came to.
type Result struct {
	Code           int
	Stdout, Stderr string
}

// Run carries out a command line against f; input is what stdin holds.
func Run(t *testing.T, f *Fake, input, line string) Result {
	t.Helper()
	return run(context.Background(), input, line, func(a *app.App) {
		a.Poll = time.Millisecond
		a.Connect = func(config.ClientKeys) (app.Cluster, error) {
			if f == nil {
				return nil, errors.New("no member of the control plane answers")
			}
			return f, nil
		}
	})
}

// Live carries out a command line against the real clusters that it names.
func Live(t *testing.T, line string) Result { return run(t.Context(), "", line, func(*app.App) {}) }

// run carries out a command line with an App that setUp has prepared.
func run(ctx context.Context, input, line string, setUp func(*app.App)) Result {
	var stdout, stderr bytes.Buffer
	a := cli.New(strings.NewReader(input), &stdout, &stderr)
	setUp(a)
	args := strings.Fields(line)
	for i := range args {
		args[i] = strings.NewReplacer("␣", " ", "∅", "").Replace(args[i]) // within an argument; an empty one
	}
	code := a.Run(ctx, args)
	return Result{code, stdout.String(), stderr.String()}
}
