package main

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// durations counts the writes that the nodes have answered by how long they took in the node, from arrival to answer: upper bound in
// seconds -> answers up to it. What a client measures holds in addition what the load generator itself is behind by.
type durations map[float64]int64

func (c cluster) durations(ctx context.Context) (durations, error) {
	sum := durations{}
	for _, n := range c.Nodes {
		addr := n.Data
		if err := sum.addNode(ctx, addr); err != nil {
			return nil, fmt.Errorf("read the metrics of the node at %s: %w", addr, err)
		}
	}
	return sum, nil
}

func (d durations) addNode(ctx context.Context, addr string) error {
	text, err := harness.Get(ctx, "http://"+addr+"/metrics")
	if err != nil {
		return err
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(text))
	if err != nil {
		return err
	}
	for _, m := range families["pegasus_request_duration_seconds"].GetMetric() {
		for _, l := range m.GetLabel() {
			if l.GetName() != "op" || l.GetValue() != "put" {
				continue
			}
			for _, b := range m.GetHistogram().GetBucket() {
				d[b.GetUpperBound()] += int64(b.GetCumulativeCount())
			}
		}
	}
	return nil
}

// p99Since is the bound below which 99 % of what was let in since before were answered. Refusals take no time, so they stand in front.
func (d durations) p99Since(before durations, letIn int64) time.Duration {
	bounds := slices.Sorted(maps.Keys(d))
	if len(bounds) == 0 {
		return 0
	}
	last := bounds[len(bounds)-1]
	rank := d[last] - before[last] - letIn/100
	for _, b := range bounds {
		if d[b]-before[b] >= rank {
			return time.Duration(b * float64(time.Second))
		}
	}
	return time.Duration(last * float64(time.Second))
}
