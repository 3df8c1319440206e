package stream_test

import (
	"math"
	"testing"

	"github.com/pegasuskv/pegasus/core/stream"
)

func TestPartitionOfText(t *testing.T) {
	for text, want := range map[string]stream.PartitionOf{
		"0.0.0":                      {},
		"1.7.1023":                   {Cluster: 1, Table: 7, Partition: 1023},
		"255.2147483647.-2147483648": {Cluster: 255, Table: math.MaxInt32, Partition: math.MinInt32},
	} {
		if got, err := stream.ParsePartitionOf(text); got != want || err != nil || want.String() != text {
			t.Errorf("%q is %#v, %v; and back %q", text, got, err, want.String())
		}
	}
	for _, text := range []string{"", "1.2", "1.2.", "1.2.3.4", "01.2.3", "+1.2.3", "-1.2.3", "256.2.3", "1.2147483648.3", "1.x.3", "1.2.3 "} {
		if got, err := stream.ParsePartitionOf(text); err == nil {
			t.Errorf("%q is %s", text, got)
		}
	}
}
