package server

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
)

func TestKeysOfSilentNodesAreUnknown(t *testing.T) {
	ring := [][]string{{"a"}}
	for want, rings := range map[string]meta.KeyRings{
		"":                        {Rings: ring},
		"no data node":            {},
		"node 2 has not reported": {Rings: ring, Unheard: []keys.NodeID{2}},
		"node 3 runs an earlier":  {Rings: ring, Old: []keys.NodeID{3}},
	} {
		known := new(Server).reported(rings)
		known.Live = nil
		_, doubt := known.Query(archive.Query{})
		got := strings.Join(doubt.About(&archive.Plan{Keys: []string{"a"}}), "")
		if !strings.Contains(got, want) || want == "" && got != "" || len(doubt.About(new(archive.Plan))) > 0 {
			t.Errorf("%+v: got %q, want %q", rings, got, want)
		}
	}
}
