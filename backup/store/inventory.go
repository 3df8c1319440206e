package store

import (
	"context"
	"strings"

	"github.com/pegasuskv/pegasus/backup/manifest"
)

// Inventory has the sizes of a folder's objects, by name.
type Inventory map[string]int64

// Inventory lists the objects. They are in 256 subfolders, so it takes few calls however many they are.
func (s *Store) Inventory(ctx context.Context) (Inventory, error) {
	all := Inventory{}
	for info, err := range s.files.List(ctx, objectsFolder) {
		if err != nil {
			return nil, err
		}
		all[strings.TrimPrefix(info.Name, objectsFolder+"/")] = info.Bytes
	}
	return all, nil
}

// Has reports whether the object of a file was listed with the right size.
func (i Inventory) Has(f *manifest.File) bool {
	bytes, listed := i[f.Object]
	return listed && bytes == objectBytes(f)
}

// objectBytes is the size of a file's object.
func objectBytes(f *manifest.File) int64 {
	if encrypted(f) {
		return sealedBytes(f.Bytes)
	}
	return f.Bytes
}
