package engine

import (
	"encoding/hex"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// goldenApplied is that of docs/formats/engine.md. It was encoded by another program.
const goldenApplied = "01000000000000002a000000000000000300060a24181e4000060a24181e400102d784cb52"

func TestGoldenApplied(t *testing.T) {
	const ts = hlc.Timestamp(1700000000000000)
	want := Applied{Index: 42, Term: 3, HLC: ts, MaxTimetag: hlc.NewTimetag(ts+1, 1, false)}
	if got := hex.EncodeToString(appendApplied(nil, want)); got != goldenApplied {
		t.Errorf("encoded %s, want %s", got, goldenApplied)
	}
	raw, err := hex.DecodeString(goldenApplied)
	must(t, err)
	if got, err := parseApplied(raw); err != nil || got != want {
		t.Errorf("decoded %+v %v", got, err)
	}
	page := testenv.ReadFile(t, filepath.Join("..", "..", "docs", "formats", "engine.md"))
	if !strings.Contains(page, goldenApplied) {
		t.Error("docs/formats/engine.md lacks the golden bytes")
	}
}

func TestEveryFlippedBitOfAppliedIsFound(t *testing.T) {
	good := appendApplied(nil, at(7))
	for i := range good {
		for bit := range 8 {
			bad := append([]byte(nil), good...)
			bad[i] ^= 1 << bit
			if _, err := parseApplied(bad); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("bit %d of byte %d: %v", bit, i, err)
			}
		}
	}
}

func TestAppliedNeverRunsBackwards(t *testing.T) {
	if at(5).after(at(5)) || at(5).after(at(6)) || !at(6).after(at(5)) {
		t.Error("order of positions")
	}
	mixed := at(6)
	mixed.HLC = 0
	if !at(5).after(mixed) {
		t.Error("one field that runs backwards is enough")
	}
}
