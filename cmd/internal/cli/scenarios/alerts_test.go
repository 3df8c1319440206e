package scenarios

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"

	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

// The expression of the shipped rule is evaluated on what the nodes export; its `for` is not.
func TestUnderReplicationAlert(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rules, err := os.ReadFile("../../../../deploy/prometheus/rules.yaml")
	testenv.Must(t, err)
	rule := regexp.MustCompile(`alert: PegasusUnderReplicated\s+expr: max by \(table\) \((\w+)\) > 0\n`).FindSubmatch(rules)
	if rule == nil {
		t.Fatal("the rule is missing, or has a form that this test cannot evaluate")
	}
	sample := regexp.MustCompile(`(?m)^` + string(rule[1]) + `\{table="users"\} (\d+)$`)
	await := func(want int, cfgs []config.Server) {
		t.Helper()
		testenv.Eventually(t, "the rule's value", func(ctx context.Context) error {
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
	first := inprocess.Start(t, cfgs[0])
	inprocess.Start(t, cfgs[1])
	inprocess.Start(t, cfgs[2])
	operate(t, cfgs[0], "cluster health --wait 1m")
	operate(t, cfgs[0], "table create users --partitions 4")
	await(0, cfgs)
	testenv.Must(t, first.Stop())
	await(4, cfgs[1:])
	inprocess.Start(t, cfgs[0])
	await(0, cfgs)
}
