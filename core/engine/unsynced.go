package engine

import "github.com/cockroachdb/pebble/vfs"

// Unsynced returns a file system that ignores syncs, for engines that are rebuilt from scratch
// after a crash. Files from CreateSmooth are still written back incrementally.
func Unsynced(fs FS) FS { return unsynced{fs} }

type unsynced struct{ vfs.FS }

func (u unsynced) Create(name string) (vfs.File, error) { return withoutSync(u.FS.Create(name)) }

func (u unsynced) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return withoutSync(u.FS.Open(name, opts...))
}

func (u unsynced) OpenReadWrite(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return withoutSync(u.FS.OpenReadWrite(name, opts...))
}

func (u unsynced) OpenDir(name string) (vfs.File, error) { return withoutSync(u.FS.OpenDir(name)) }

func (u unsynced) ReuseForWrite(oldname, newname string) (vfs.File, error) {
	return withoutSync(u.FS.ReuseForWrite(oldname, newname))
}

func withoutSync(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error     { return nil }
func (unsyncedFile) SyncData() error { return nil }
