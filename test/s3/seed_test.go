//go:build release

package s3_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

func TestALinkIsSeededFromABackup(t *testing.T) {
	s := newStorage(t, true)
	s.proxy.Set(chaos("none"))
	kafka, err := embedded.Start(embedded.Options{})
	testenv.Must(t, err)
	defer kafka.Close()
	east := rig.Start(t, 3, s.settings())
	newWriter(t, east).write(40, 10<<10)
	east.Pegasus("backup", "create", "--tables", "users", "--to", root, "--wait")

	west := rig.New(t, "west")
	west.ID, west.Settings, west.MetaSettings = 2, s.settings(), []string{"replicas: 1"}
	testenv.Must(t, west.Launch(1))
	testenv.Eventually(t, "west is ready", west.Nodes[0].AwaitReady)
	west.Pegasus("table", "create", "users", "--partitions", "2")

	file := filepath.Join(t.TempDir(), "links.yaml")
	link := linksfile.Link{Table: "users", Keys: fmt.Sprintf("min_in_sync: 1, seed_from: %q", root)}
	testenv.Must(t, linksfile.New(kafka.Addresses[0], east.Entry(), west.Entry()).Link(link).Write(file))
	east.Pegasus("link", "apply", "-f", file, "--all")
	testenv.Eventually(t, "the initial sync", func(ctx context.Context) error {
		if _, err := west.Try(ctx, "link", "status"); err != nil {
			return err
		}
		if log, _ := os.ReadFile(west.Nodes[0].Log); !strings.Contains(string(log), "came from a backup") {
			return errors.New("it has not used the backup")
		}
		return nil
	})
	east.Pegasus("link", "verify", "-f", file)
}
