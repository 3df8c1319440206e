package cli_test

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
)

// refusingDays returns the duration flags that do not read 7d as a week, and how many it tried.
func refusingDays(root *cobra.Command) (refusing []string, tried int) {
	cli.Walk(root, func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() != "duration" {
				return
			}
			tried++
			err := f.Value.Set("7d")
			// Configuration keys keep their text until they are loaded, and --wait-timeout shows none.
			if err != nil || !slices.Contains([]string{"168h0m0s", "7d", "0"}, f.Value.String()) {
				refusing = append(refusing, cmd.CommandPath()+" --"+f.Name)
			}
		})
	})
	return refusing, tried
}

func TestEveryDurationFlagAcceptsDays(t *testing.T) {
	root := cli.Root(cli.New(nil, io.Discard, io.Discard))
	if refusing, tried := refusingDays(root); len(refusing) > 0 || tried < 20 {
		t.Errorf("of %d duration flags, these refuse 7d:\n%s", tried, strings.Join(refusing, "\n"))
	}
	root.Flags().Duration("planted", time.Second, "")
	if refusing, _ := refusingDays(root); !slices.Equal(refusing, []string{"pegasus --planted"}) {
		t.Errorf("with a planted flag, the check found %q", refusing)
	}
}
