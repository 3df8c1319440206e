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
	"github.com/pegasuskv/pegasus/internal/basics/localpath"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
)

const (
	ledgerFile = "witness.json"
	lockFile   = "LOCK"
	// format is the version of ledgerFile and membersFile; see docs/formats/witness.md.
	format = 1
)

type storedLedger struct {
	Format int `json:"format"`
	*writelease.Ledger
}

// CheckNesting refuses a new witness whose directory contains, or lies inside, that of another. Such a
// path is probably meant for that witness, and clusters would not believe a new one.
func CheckNesting(dir string) error {
	hasLedger := func(dir string) bool {
		_, err := os.Stat(filepath.Join(dir, ledgerFile))
		return err == nil
	}
	if hasLedger(dir) {
		return nil
	}
	if nested := localpath.Nested(dir, hasLedger); nested != "" {
		return fmt.Errorf("%s %s, the data directory of another witness, and this one would start empty: "+
			"name that directory, or a separate one", dir, nested)
	}
	return nil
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
	stored := storedLedger{Ledger: new(writelease.Ledger)}
	err := readSealed(dir, ledgerFile, &stored, &stored.Format, "remove it, start the witness, and run pegasus link apply --all")
	if errors.Is(err, fs.ErrNotExist) {
		return &writelease.Ledger{ID: rand.Text()}, nil
	}
	return stored.Ledger, err
}

func writeLedger(dir string, l *writelease.Ledger) error {
	return writeSealed(dir, ledgerFile, storedLedger{format, l})
}

// readSealed decodes a file into v, of which version is a field. remedy is for a damaged file.
func readSealed(dir, name string, v any, version *int, remedy string) error {
	data, err := node.Dir(dir).Read(name)
	if err != nil {
		return err
	}
	if data, err = seal.Remove(data); err == nil {
		err = json.Unmarshal(data, v)
	}
	switch path := filepath.Join(dir, name); {
	case err != nil:
		return fmt.Errorf("%s is damaged: %w: %s", path, err, remedy)
	case *version != format:
		return fmt.Errorf("%s has format %d, and this release reads %d: upgrade the witness", path, *version, format)
	}
	return nil
}

func writeSealed(dir, name string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return node.Dir(dir).Replace(name, seal.Add(data))
}
