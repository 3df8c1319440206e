package scenarios

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/server/config"
)

// The expression of the shipped rule is evaluated on what the nodes export; its `for` is not.
func TestUnderReplicationAlert(t *testing.T) {
	t.Parallel()
	rules, err := os.ReadFile("../../../../deploy/prometheus/rules.yaml")
	clitest.Succeed(t, err)
	rule := regexp.MustCompile(`alert: PegasusUnderReplicated\s+expr: max by \(table\) \((\w+)\) > 0\n`).FindSubmatch(rules)
	if rule == nil {
		t.Fatal("the rule is missing, or has a form that this test cannot evaluate")
	}
	sample := regexp.MustCompile(`(?m)^` + string(rule[1]) + `\{table="users"\} (\d+)$`)
	await := func(want int, cfgs []config.Server) {
		t.Helper()
		clitest.Eventually(t, "the rule's value", func(ctx context.Context) error {
			value := -1 // no series
			for _, cfg := range cfgs {
				page, err := get(ctx, cfg.Listen.Data, "/metrics")
				if err != nil {
					return err
				}
				if found := sample.FindStringSubmatch(page); found != nil {
					n, _ := strconv.Atoi(found[1])
					value = max(value, n)
				}
			}
			if value != want {
				return fmt.Errorf("is %d, want %d", value, want)
			}
			return nil
		})
	}

	cfgs := configure(t, "127.0.0.1", "127.0.0.1", "127.0.0.1")
	first := start(t, cfgs[0])
	start(t, cfgs[1])
	start(t, cfgs[2])
	operate(t, cfgs[0], "cluster health --wait 1m")
	operate(t, cfgs[0], "table create users --partitions 4")
	await(0, cfgs)
	clitest.Succeed(t, first.stop())
	await(4, cfgs[1:])
	start(t, cfgs[0])
	await(0, cfgs)
}
