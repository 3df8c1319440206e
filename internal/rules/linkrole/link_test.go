package linkrole_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestStoredTokenStates(t *testing.T) {
	for state, keys := range map[linkrole.TokenState]string{
		linkrole.AsConfigured:         ``,
		linkrole.Promoted:             `,"turn":"serving"`,
		linkrole.Draining:             `,"turn":"leaving"`,
		linkrole.DrainingWithoutToken: `,"turn":"leaving","unheld":true`,
		linkrole.Drained:              `,"turn":"left"`,
		linkrole.Redirecting:          `,"turn":"gone"`,
		linkrole.Claimed:              `,"turn":"gone","ceded":true`,
		linkrole.AwaitsFenceRemoval:   `,"turn":"gone","ceded":true,"deferred":true`,
	} {
		stored := `{"name":"l","table":"t","remote":"r"` + keys + `}`
		var k linkrole.Link
		testenv.Must(t, json.Unmarshal([]byte(stored), &k))
		if again, err := json.Marshal(k); k.Token != state || string(again) != stored {
			t.Errorf("%s is read as %s, and written as %s: %v", stored, tokenStates[k.Token], again, err)
		}
	}
}

func TestOddStoredTokenStates(t *testing.T) {
	for stored, want := range map[string]linkrole.TokenState{
		`{"turn":"gone","unheld":true,"deferred":true}`: linkrole.AwaitsFenceRemoval,
		`{"turn":"serving","unheld":true,"ceded":true}`: linkrole.Promoted,
	} {
		var k linkrole.Link
		if err := json.Unmarshal([]byte(stored), &k); err != nil || k.Token != want {
			t.Errorf("%s is read as %s: %v", stored, tokenStates[k.Token], err)
		}
	}
	if err := json.Unmarshal([]byte(`{"turn":"new"}`), new(linkrole.Link)); err == nil || !strings.Contains(err.Error(), "upgrade") {
		t.Errorf("an unknown state: %v", err)
	}
}
