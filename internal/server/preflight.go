package server

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// The checks of this file run the code of Open without changing anything, for pegasus doctor.

// CheckKeys returns the error with which a node would refuse its backup key, keytab or tls files.
func CheckKeys(cfg config.Server) error {
	return (&security{cfg: &cfg, log: slog.New(slog.DiscardHandler)}).openKeys()
}

// CheckAuditFile returns the error with which a node would refuse security.audit_file.
func CheckAuditFile(cfg config.Server) error {
	path := cfg.Security.AuditFile
	if path == "" {
		return nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		return f.Close()
	}
	if dir := filepath.Dir(path); errors.Is(err, fs.ErrNotExist) {
		err = unix.Access(dir, unix.W_OK|unix.X_OK)
		if err == nil || errors.Is(err, fs.ErrNotExist) && dir == filepath.Clean(cfg.Node.DataDir) {
			return nil // the node creates the file, and its data directory
		}
		err = &fs.PathError{Op: "create a file in", Path: dir, Err: err}
	}
	return auditFileError(err)
}

// CheckDataDir returns the error with which a node would refuse the place, the identity, the address
// book or the owner of its data directory. It does not read the raft log or the replicas.
func CheckDataDir(cfg config.Server) error {
	if err := CheckNesting(cfg); err != nil {
		return err
	}
	s := &Server{cfg: cfg}
	for _, name := range []string{lockFile, "log", "replicas"} {
		if err := unix.Access(s.path(name), unix.R_OK|unix.W_OK); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("node.data_dir: %s: %w: give its files to the user that runs the node", s.path(name), err)
		}
	}
	return s.openIdentity(readOnly{node.Dir(cfg.Node.DataDir)})
}

// readOnly discards writes.
type readOnly struct{ node.Files }

func (readOnly) Replace(string, []byte) error { return nil }
