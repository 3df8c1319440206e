package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// withRunningNode runs body once a node of one is ready, and then stops the node.
func withRunningNode(t *testing.T, cfg config.Server, body func(*Server) error) {
	t.Helper()
	s, err := Open(t.Context(), cfg, slog.New(slog.DiscardHandler), Build{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	err = testenv.Retry(ctx, time.Minute, func(context.Context) error { return s.data.Load().Ready() })
	if err == nil {
		err = body(s)
	}
	stop()
	if err := errors.Join(err, <-ended, s.Close()); err != nil {
		t.Fatal(err)
	}
}

// The folder of a one-off backup is stored apart from its job, and the number of such folders is bounded.
func TestBackupFoldersAreRemembered(t *testing.T) {
	testenv.Slow(t)
	cfg, folder := config.DefaultServer(), "file://"+t.TempDir()
	cfg.Cluster.Name, cfg.Node.ID, cfg.Node.DataDir = "one", 1, filepath.Join(t.TempDir(), "data")
	for _, addr := range []*string{&cfg.Listen.Meta, &cfg.Listen.Data, &cfg.Listen.Peer} {
		var err error
		if *addr, err = testenv.ReserveAddr(); err != nil {
			t.Fatal(err)
		}
	}
	cfg.Meta.Members, cfg.Meta.Replicas = []config.Member{{ID: 1, Client: cfg.Listen.Meta, Peer: cfg.Listen.Peer}}, 1
	ctx := t.Context()
	remembered := func(s *Server) error {
		return testenv.Retry(ctx, time.Minute, func(context.Context) error {
			if s.meta.BackupFolders()[folder].IsZero() {
				return fmt.Errorf("%s is not among %v", folder, s.meta.BackupFolders())
			}
			return nil
		})
	}
	withRunningNode(t, cfg, func(s *Server) error {
		control := s.control(time.Minute)
		if _, err := admin.CreateTableRoute.Call(ctx, control, admin.Create{Name: "users", Partitions: 2}); err != nil {
			return err
		}
		err := testenv.Retry(ctx, time.Minute, func(context.Context) error { // until it is available
			_, err := s.meta.Inventory([]string{"users"})
			return err
		})
		if err != nil {
			return err
		}
		if _, err := control.CreateJob(ctx, "", create.Kind, create.Spec{To: folder, All: true}); err != nil {
			return err
		}
		return remembered(s)
	})
	withRunningNode(t, cfg, func(s *Server) error {
		err := remembered(s)
		for i := range 64 {
			err = errors.Join(err, s.meta.NoteBackup(ctx, fmt.Sprint("hdfs://namenode:8020/", i)))
		}
		if known := s.meta.BackupFolders(); len(known) != 64 || !known[folder].IsZero() {
			return fmt.Errorf("the oldest folder was not forgotten: %v", known)
		}
		if known, _ := s.meta.FolderNotes(); len(known.OtherFolders) != 1 {
			return fmt.Errorf("the keys of the oldest folder would look unused: %v", known)
		}
		return err
	})
}
