package env

import (
	"testing"
	"time"
)

func TestTriggerTimeInAnyUnit(t *testing.T) {
	for _, value := range []string{"1798576544", "1798576544123", "1798576544123456", "1798576544123456789"} {
		if at, due := ParseCompaction(map[string]string{CompactOnce: value}).Due(time.Unix(1798576600, 0)); !due || at.Unix() != 1798576544 {
			t.Errorf("%s: due %t, at %v", value, due, at)
		}
	}
}
