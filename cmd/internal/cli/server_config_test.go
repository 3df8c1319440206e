package cli_test

import (
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
)

func TestConfigPrintWarnsOfInvalidValues(t *testing.T) {
	expect(t, "config print --raft.tick 1ms", app.ExitOK, "warning: a node would not start: raft.tick: 1ms is below 10ms (flag --raft.tick)")
}

func TestDerivedValuesAreAutoInTablesAndZeroInJSON(t *testing.T) {
	for line, want := range map[string]string{
		"config print":                         "load.parallel auto default",
		"config print --load.parallel 3":       "load.parallel 3 flag",
		"config print -o json":                 `"key": "load.parallel", "value": "0"`,
		"config explain storage":               "storage.cache_bytes auto",
		"config explain load.parallel":         "default auto",
		"config explain load.parallel -o json": `"default": "0"`,
	} {
		expect(t, line, app.ExitOK, want)
	}
}
