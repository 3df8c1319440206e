package witness

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/seal"
	"github.com/pegasuskv/pegasus/internal/writelease"
)

const (
	ledgerFile = "witness.json"
	lockFile   = "LOCK"
	// format is the version of ledgerFile; see docs/formats/witness.md.
	format = 1
)

type storedLedger struct {
	Format int `json:"format"`
	*writelease.Ledger
}

// lockDir creates a data directory, and keeps other processes out until the file is closed. It does
// not create the parent: where a disk is not mounted, the witness would start empty.
func lockDir(dir string) (*os.File, error) {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	lock, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("%s is in use by another process: %w", dir, err), lock.Close())
	}
	return lock, nil
}

// readLedger returns the ledger of a directory, or a new one with a new ID.
func readLedger(dir string) (*writelease.Ledger, error) {
	data, err := node.Dir(dir).Read(ledgerFile)
	if errors.Is(err, fs.ErrNotExist) {
		return &writelease.Ledger{ID: rand.Text()}, nil
	} else if err != nil {
		return nil, err
	}
	stored := storedLedger{Ledger: new(writelease.Ledger)}
	if data, err = seal.Remove(data); err == nil {
		err = json.Unmarshal(data, &stored)
	}
	switch path := filepath.Join(dir, ledgerFile); {
	case err != nil:
		return nil, fmt.Errorf("%s is damaged: %w: remove it, start the witness, and run pegasus link apply --all", path, err)
	case stored.Format != format:
		return nil, fmt.Errorf("%s has format %d, and this release reads %d: upgrade the witness", path, stored.Format, format)
	}
	return stored.Ledger, nil
}

func writeLedger(dir string, l *writelease.Ledger) error {
	data, err := json.Marshal(storedLedger{format, l})
	if err != nil {
		return err
	}
	return node.Dir(dir).Replace(ledgerFile, seal.Add(data))
}
