package cli_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestFinalizeNeedsConfirmation(t *testing.T) {
	f, finalize := clitest.NewFake(), fmt.Sprint("finalize version ", metaapi.NewestVersion)
	for _, row := range []struct {
		line, want string
		code       int
		version    metaapi.ClusterVersion
	}{
		{"cluster upgrade status", "ready", 0, 1},
		{"cluster upgrade finalize --dry-run", finalize, 0, 1},
		{"cluster upgrade finalize", "no node can be rolled back: add --yes", 3, 1},
		{"cluster upgrade finalize --yes", finalize, 0, metaapi.NewestVersion},
		{"cluster upgrade finalize", "already finalized", 0, metaapi.NewestVersion},
		{"cluster upgrade status", "finalized", 0, metaapi.NewestVersion},
	} {
		got := clitest.Run(t, f, "", row.line)
		version := f.ClusterInfo.ClusterVersion.OrFirst()
		if got.Code != row.code || !strings.Contains(got.Stdout+got.Stderr, row.want) || version != row.version {
			t.Errorf("%s: %+v at version %d, want %+v", row.line, got, version, row)
		}
	}
}

// The control plane takes a node for alive for a few seconds after its last heartbeat.
func TestFinalizeRefusesANodeThatHasJustStopped(t *testing.T) {
	testenv.Slow(t)
	f := clitest.NewFake()
	f.NodeList[1].LastHeard = time.Now()
	got := clitest.Run(t, f, "", "cluster upgrade finalize --yes")
	if got.Code != 3 || !strings.Contains(got.Stderr, "node 2 has stopped") || f.ClusterInfo.ClusterVersion.OrFirst() != 1 {
		t.Errorf("%+v at version %d", got, f.ClusterInfo.ClusterVersion)
	}
}
