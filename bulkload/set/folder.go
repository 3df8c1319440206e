package set

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"

	"github.com/pegasuskv/pegasus/core/blob"
)

// makeRoom sees to it that the folder holds nothing of a set, except the checkpoints of input and their tables. It returns those
// checkpoints. The manifest goes first: without it there is no set.
func makeRoom(ctx context.Context, store blob.Store, replace bool, input string) (map[int32]*checkpoint, error) {
	tables, err := tablesIn(ctx, store)
	if err != nil {
		return nil, err
	}
	_, err = store.Stat(ctx, ManifestName)
	switch {
	case err == nil && !replace:
		return nil, fmt.Errorf("%s already has a bulk-load dataset: choose another folder, or replace it (--replace): %w", store, fs.ErrExist)
	case err == nil:
		err = store.Remove(ctx, ManifestName)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	earlier, err := readEarlier(ctx, store)
	if err != nil {
		return nil, err
	}
	if len(tables) > 0 && !replace && !earlier.yieldsTo(input) {
		return nil, fmt.Errorf("%s has %s and no %s: a build was interrupted or is still running: choose another folder, or replace it (--replace): %w",
			store, slices.Min(slices.Collect(maps.Keys(tables))), ManifestName, fs.ErrExist)
	}
	kept, err := earlier.takeOver(ctx, store, input, tables)
	if err != nil {
		return nil, err
	}
	for _, c := range kept {
		for _, f := range c.Files {
			delete(tables, f.Name)
		}
	}
	return kept, removeAll(ctx, store, slices.Sorted(maps.Keys(tables))...)
}

// Remove removes the set of a load, and no other. None is a success. The manifest goes last, so that it can be repeated.
func Remove(ctx context.Context, store blob.Store, loadID string) error {
	m, err := Read(ctx, store)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if m.LoadID != loadID {
		return fmt.Errorf("%s has load %s, not %s", store, m.LoadID, loadID)
	}
	tables, err := tablesIn(ctx, store)
	if err != nil {
		return err
	}
	return removeAll(ctx, store, append(slices.Sorted(maps.Keys(tables)), ManifestName)...)
}

// removeAll removes files in order. A missing one is no error.
func removeAll(ctx context.Context, store blob.Store, names ...string) error {
	for _, name := range names {
		if err := store.Remove(ctx, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// tableName is how the tables of a set are named, here and by Spark.
var tableName = regexp.MustCompile(`^` + dataFolder + `/\d{5}/\d{6}\.sst$`)

// tablesIn returns the sizes of the tables that builds have left in a folder. Any other file among them is an error: many a folder is called data.
func tablesIn(ctx context.Context, store blob.Store) (map[string]int64, error) {
	sizes := map[string]int64{}
	for info, err := range store.List(ctx, dataFolder) {
		if err != nil {
			return nil, err
		}
		if !tableName.MatchString(info.Name) {
			return nil, fmt.Errorf("%s has %s, which is not part of a bulk-load dataset: choose another folder: %w", store, info.Name, fs.ErrExist)
		}
		sizes[info.Name] = info.Bytes
	}
	return sizes, nil
}
