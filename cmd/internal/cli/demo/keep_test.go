package demo

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
)

func TestKeepServesTheConsoleUntilInterrupted(t *testing.T) {
	printed, out := io.Pipe()
	d := newDemo(app.New(nil, nil, out, io.Discard), 1)
	d.keep = true
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	go func() { out.CloseWithError(d.show(ctx, []demoStep{{"start", d.start}})) }()

	served := false
	lines := bufio.NewScanner(printed)
	for lines.Scan() {
		if _, url, found := strings.Cut(lines.Text(), "web console:"); found {
			response, err := http.Get(strings.TrimSpace(url))
			served = err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
			interrupt()
		}
	}
	if _, err := os.Stat(d.dir); !served || lines.Err() != nil || !os.IsNotExist(err) {
		t.Errorf("console served: %t; the demo ended with %v; its directory: %v", served, lines.Err(), err)
	}
}
