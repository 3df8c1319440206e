package backup_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
)

func TestCommandsWarnOfALostRootAndStrayFiles(t *testing.T) {
	dir, _, _ := clitest.NewBackups(t)
	in := func(name string) string { return filepath.Join(dir, name) }
	if err := errors.Join(os.Remove(in("root.json")), os.Remove(in("root-copy.json")),
		os.WriteFile(in("backups/Thumbs.db"), nil, 0o644), os.WriteFile(in("objects/notes"), nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	for command, stray := range map[string]string{"ls": "Thumbs.db", "gc": "Thumbs.db", "verify": "objects/notes"} {
		got := clitest.Run(t, nil, "", "backup "+command+" file://"+dir)
		if got.Code != 0 || !strings.Contains(got.Stderr, stray) || !strings.Contains(got.Stderr, "root.json is missing") {
			t.Errorf("%s exits with %d: %s", command, got.Code, got.Stderr)
		}
	}
}
