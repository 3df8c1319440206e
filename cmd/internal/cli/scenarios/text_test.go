package scenarios

import (
	"net/http"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestNamesAndStoredTextStayText(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	pegasus, control := clitest.OnANode(t)
	pegasus("table create linked --partitions 2", app.ExitOK, "")
	for _, name := range []string{".", ".."} {
		pegasus("table create "+name+" --partitions 2", app.ExitOK, "")
		pegasus("table env set "+name+" default_ttl=77", app.ExitOK, "")
		pegasus("table describe "+name, app.ExitOK, "77")
		pegasus("table drop "+name+" --yes", app.ExitOK, "")
	}
	for _, path := range []string{"./linked", "/linked", "x/../linked"} { // as from an older command
		request, err := http.NewRequestWithContext(t.Context(), http.MethodDelete, "http://"+control.Members[0]+"/api/v1/tables/"+path, nil)
		testenv.Must(t, err)
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		testenv.Must(t, err)
		if response.Body.Close(); response.StatusCode != http.StatusBadRequest {
			t.Errorf("%s: %s", path, response.Status)
		}
	}
	pegasus("table env set linked business.info=\x1b[2K", app.ExitOK, "")
	pegasus("kv set linked k s \x1b[2K", app.ExitOK, "")
	for _, line := range []string{"table describe linked", "table env ls linked", "table env ls linked -o yaml", "kv get linked k s"} {
		if out := pegasus(line, app.ExitOK, "[2K"); strings.Contains(out, "\x1b") {
			t.Errorf("%s: %q", line, out)
		}
	}
	pegasus("kv get linked k s --raw", app.ExitOK, "\x1b[2K")
}
