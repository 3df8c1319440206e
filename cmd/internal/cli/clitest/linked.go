package clitest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

const LinksText = `clusters:
  - {name: paris, id: 1, meta: ["10.1.0.1:34601"]}
  - {name: rome, id: 2, meta: ["10.2.0.1:34601"], token: {file: /etc/rome.token}}
kafka:
  - {name: k, brokers: ["127.0.0.1:1"]}
links:
  - {name: u, table: users, from: paris, to: rome, kafka: k}
`

// Linked is two clusters in memory, paris and rome, and the command line between them.
type Linked struct {
	t           *testing.T
	File        string
	Paris, Rome *Fake
	Down        map[string]bool // addresses that do not answer
}

func NewLinked(t *testing.T, text string) *Linked {
	l := &Linked{t: t, File: filepath.Join(t.TempDir(), "links.yaml"), Paris: NewFake(), Rome: NewFake(), Down: map[string]bool{}}
	l.Rome.ClusterInfo = admin.Info{Name: "rome", ID: 2, UUID: "u-2"}
	l.Rome.TableList[0].Partitions, l.Rome.TableList[0].ID = 8, 7
	l.Write(text)
	return l
}

func (l *Linked) Write(text string) {
	if err := os.WriteFile(l.File, []byte(text), 0o600); err != nil {
		l.t.Fatal(err)
	}
}

func (l *Linked) connect(keys config.ClientKeys) (app.Cluster, error) {
	switch {
	case l.Down[keys.Meta[0]]:
		return nil, errors.New("connection refused")
	case keys.Meta[0] == "10.1.0.1:34601":
		return l.Paris, nil
	}
	return l.Rome, nil
}

// Want runs a link command at a cluster, which ends with code and says all of the texts. FILE stands for the file.
func (l *Linked) Want(at, line string, code int, texts ...string) string {
	l.t.Helper()
	meta := map[string]string{"paris": "10.1.0.1:34601", "rome": "10.2.0.1:34601"}[at]
	return l.Run("link "+strings.ReplaceAll(line, "FILE", l.File)+" --meta "+meta, code, texts...)
}

// Run is Want for a whole command line.
func (l *Linked) Run(line string, code int, texts ...string) string {
	l.t.Helper()
	got := run(context.Background(), "", line, func(a *app.App) { a.Connect, a.Poll = l.connect, time.Millisecond })
	if got.Code != code {
		l.t.Errorf("%s: code %d, want %d\n%s%s", line, got.Code, code, got.Stdout, got.Stderr)
	}
	for _, text := range texts {
		if !strings.Contains(got.Stdout+got.Stderr, text) {
			l.t.Errorf("%s: no %q in\n%s%s", line, text, got.Stdout, got.Stderr)
		}
	}
	return got.Stdout
}
