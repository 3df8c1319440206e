package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
)

// Trim frees the write-ahead files that wait to be reused: up to five, each the size of a memtable.
// It is for an idle store, because syncs are slower in a new file than in a reused one. Close waits
// for it.
func (s *Store) Trim() error {
	if err := s.Err(); err != nil {
		return err
	}
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	if !s.dbOpen {
		return ErrClosed
	}
	if err := s.trim(); err != nil {
		return fmt.Errorf("trim log store: %w", err)
	}
	return s.Err()
}

func (s *Store) trim() error {
	if err := s.files.dropSpares(); err != nil {
		return err
	}
	names, err := s.disk.List(s.dir)
	if err != nil {
		return err
	}
	s.disk.smooth.hurry.Add(1)
	defer s.disk.smooth.hurry.Add(-1)
	if err := s.db.Flush(); err != nil { // starts a new file, and makes all listed ones obsolete
		return err
	}
	for _, name := range names {
		if strings.HasSuffix(name, ".log") {
			err = errors.Join(err, s.disk.empty(s.disk.PathJoin(s.dir, name)))
		}
	}
	return err
}

// empty replaces an obsolete file with an empty one, unless Pebble has reused it under another name.
func (f *freezer) empty(name string) error {
	f.reuseMu.Lock()
	defer f.reuseMu.Unlock()
	if f.frozen() { // the flush may not have reached the disk
		return nil
	}
	if _, err := f.FS.Stat(name); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	// Pebble expects the file to exist, so replace it atomically. Pebble removes a leftover
	// temporary file of this name at Open.
	temporary := f.PathJoin(f.PathDir(name), "temporary.000000.dbtmp")
	file, err := f.FS.Create(temporary)
	if err != nil {
		return err
	}
	if err := file.Close(); err != nil {
		return err
	}
	return f.FS.Rename(temporary, name)
}
