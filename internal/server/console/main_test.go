//suite:norace
package console_test

import (
	"flag"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

var (
	update = flag.Bool("update", false, "rewrite docs/console.png")
	shots  = flag.String("screenshots", "", "directory for a screenshot of each page that a test sees")
)

// closeBrowser gets its value only when a test starts the browser.
func TestMain(m *testing.M) { rig.Main(m, func() { closeBrowser() }) }

var must = testenv.Must
