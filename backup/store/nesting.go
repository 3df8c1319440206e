package store

import (
	"slices"
	"strings"
)

// ownFolders are those that a store lists and expects only its own files in. The last is package archive's.
var ownFolders = []string{objectsFolder, backupsFolder, pinsFolder, KeptFolder, marksFolder, damagedFolder, "archive"}

// Enclosing returns the ancestors of a clean, absolute path that must not be stores themselves,
// because the path would lie inside one of their own folders and its files would break them.
func Enclosing(path string) (ancestors []string) {
	names := strings.Split(path, "/")
	for i := 2; i < len(names); i++ { // the root is no store
		if slices.Contains(ownFolders, names[i]) {
			ancestors = append(ancestors, strings.Join(names[:i], "/"))
		}
	}
	return ancestors
}
