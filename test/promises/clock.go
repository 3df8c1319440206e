package main

import (
	"context"
	_ "embed"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// shiftedWall replaces the server's wall clock with one that a file shifts.
//
//go:embed testdata/wall.go.txt
var shiftedWall []byte

// build compiles the pegasus command with shiftedWall into dir. The tree itself is not touched.
func build(ctx context.Context, dir string) (string, error) {
	root, err := harness.SourceDir(ctx)
	if err != nil {
		return "", err
	}
	overlay, err := harness.Overlay(dir, map[string][]byte{filepath.Join(root, "internal/server/wall.go"): shiftedWall})
	if err != nil {
		return "", err
	}
	return harness.Build(ctx, dir, "-overlay", overlay)
}

// clock is the wall clock with which a site stamps its writes.
type clock struct {
	file  string
	shift time.Duration
	// highest is the newest time that it showed before it last went back. Timestamps stay there.
	highest time.Time
}

func (c *clock) now() time.Time { return time.Now().Add(c.shift).Round(0) }

// ceiling is at least every timestamp that the site has given.
func (c *clock) ceiling() time.Time { return later(c.now(), c.highest).Add(stampSlack) }

// stampSlack covers the microsecond that each timestamp adds while the clock is behind them.
const stampSlack = 20 * time.Millisecond

// set shifts the clock of a running node too.
func (c *clock) set(shift time.Duration) error {
	f, err := os.OpenFile(c.file, os.O_CREATE|os.O_WRONLY, 0o600) // never truncated: the node has it mapped
	if err != nil {
		return err
	}
	_, err = f.Write(binary.NativeEndian.AppendUint64(nil, uint64(shift)))
	c.highest, c.shift = later(c.now(), c.highest), shift
	return errors.Join(err, f.Close())
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
