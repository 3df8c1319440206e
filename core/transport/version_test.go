package transport

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

func TestFinalizedClusterRefusesStreamsOfOldNodes(t *testing.T) {
	old := Hello{Cluster: "test", From: 2, To: 1, Protocol: 1}
	for version, refuses := range map[metaapi.ClusterVersion]bool{metaapi.Version1: false, metaapi.Version2: true} {
		n := loopbackNodes(t, 1, func(o *Options) { o.ClusterVersion = func() metaapi.ClusterVersion { return version } })[0]
		for _, refusal := range []*RefusedError{n.checkCaller(old, true), n.checkAnswer(old, 2)} {
			if (refusal != nil) != refuses || refuses && !strings.Contains(refusal.Message, "node 2 supports only version 1") {
				t.Errorf("version %d: %v", version, refusal)
			}
		}
		if refusal := n.checkCaller(old, false); refusal != nil {
			t.Errorf("version %d: a control call is refused: %v", version, refusal)
		}
	}
}
