package cli_test

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
)

func TestBuildWarnsOnceOfCounters(t *testing.T) {
	for sortKey, want := range map[string]int{"counter/0/+1.7.hbq3x0k2fw": 1, "counter/visits": 0} {
		input := "hash_key,sort_key,value\na," + sortKey + ",1\nb," + sortKey + ",2\n"
		got := clitest.Run(t, nil, input, "bulkload build --input - --format csv --table t --partitions 2 --to file://"+t.TempDir())
		if got.Code != 0 || strings.Count(got.Stderr, "belongs to a counter") != want {
			t.Errorf("%s: %+v", sortKey, got)
		}
	}
}
