//go:build release

package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// TestDemo runs the demonstration as a visitor does, with fewer rows.
//
//suite:norace
func TestDemo(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	var stdout, stderr bytes.Buffer
	if code := cli.New(strings.NewReader(""), &stdout, &stderr).Run(t.Context(), []string{"demo", "--rows", "200"}); code != app.ExitOK {
		t.Fatalf("ended with %d: %s%s", code, &stdout, &stderr)
	}
	_, told, _ := strings.Cut(stdout.String(), "Summary:")
	for line := range strings.Lines(told) {
		if line = strings.TrimSpace(line); line != "" {
			t.Log(line)
		}
	}
}
