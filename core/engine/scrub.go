package engine

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble"

	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// Scrub reads every table from disk and verifies it, calling wait before each read to limit the
// rate. Corruption stops the engine, as in any read (engine.E5). Scrub ends early with ErrClosed if
// the engine closes, or with wait's error. It begins with Repair.
func (e *Engine) Scrub(wait func(bytes int) error) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.users.leave()
	unrepaired := e.Repair()
	tables := e.tables()
	for _, name := range slices.Sorted(maps.Keys(tables)) { // in order, for simulations
		known := tables[name]
		err := damage.Verify(e.opts.FS, name, &known, refuseMerge.Name, func(bytes int) error {
			if e.users.shutting() {
				return ErrClosed
			}
			return wait(bytes)
		})
		switch {
		case (errors.Is(err, damage.ErrTable) || damage.IsLoss(err)) && !e.has(name): // compacted away meanwhile
			continue
		case errors.Is(err, damage.ErrTable), damage.IsLoss(err):
			e.fail(fmt.Errorf("%w: %w", ErrCorrupt, err))
		}
		if failed := e.failure.err(); failed != nil {
			return failed
		}
		if err != nil {
			return fmt.Errorf("scrub: %w", err)
		}
	}
	return unrepaired
}

// Repair rewrites a damaged MANIFEST, CURRENT or OPTIONS file from memory; see Options.OnRepair.
func (e *Engine) Repair() error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.users.leave()
	return e.keeper.Repair(e.opts.OnRepair)
}

// tables returns the live tables by path.
func (e *Engine) tables() map[string]pebble.SSTableInfo {
	paths := map[string]pebble.SSTableInfo{}
	levels, err := e.db.SSTables()
	if err != nil {
		return nil // cannot happen: listing does no I/O
	}
	for _, level := range levels {
		for _, t := range level {
			paths[tablePath(e, t)] = t
		}
	}
	return paths
}

func tablePath(e *Engine, t pebble.SSTableInfo) string {
	return e.opts.FS.PathJoin(e.dir, t.FileNum.String()+damage.TableSuffix)
}

// has reports whether a table is live.
func (e *Engine) has(name string) bool {
	_, ok := e.tables()[name]
	return ok
}
