package server

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// smallFiles is a node.Files that remembers what it has read and written, for the scrub.
type smallFiles struct {
	dir node.Dir

	mu    sync.Mutex // held while a file is used
	known map[string][]byte
}

func (f *smallFiles) Read(name string) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	data, err := f.dir.Read(name)
	if err == nil && f.known[name] == nil {
		f.known[name] = bytes.Clone(data)
	}
	return data, err
}

func (f *smallFiles) Replace(name string, data []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.dir.Replace(name, data)
	delete(f.known, name)
	if err == nil { // else it may have either content
		f.known[name] = bytes.Clone(data)
	}
	return err
}

// repair rewrites the files that have changed, and calls repaired for each.
func (f *smallFiles) repair(repaired func(found error)) (errs error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, want := range f.known {
		found, err := damage.Compare(engine.OSFS, filepath.Join(string(f.dir), name), want)
		if found != nil {
			if err = f.dir.Replace(name, want); err == nil {
				repaired(found)
			}
		}
		errs = errors.Join(errs, err)
	}
	return errs
}

// scrubSmallFiles repairs the files at the top of node.data_dir. It must not give the node's identity to
// a directory that was emptied or replaced.
func (s *Server) scrubSmallFiles() error {
	held, _ := s.lock.Stat()
	if now, err := os.Stat(s.path(lockFile)); err != nil || !os.SameFile(held, now) {
		return fmt.Errorf("%s is no longer the file that this node has locked: check that the disk is mounted", s.path(lockFile))
	}
	repaired := func(found error) {
		s.log.Error("a damaged file was rewritten: check its disk", "error", found)
		s.damage.Found(s.path(""), fmt.Errorf("%w; it was rewritten", found))
	}
	return errors.Join(s.small.repair(repaired), s.repairLogEnd(repaired), s.host.ScrubDir(s.path("replicas")))
}
