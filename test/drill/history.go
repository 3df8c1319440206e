package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// The steps of this file leave two histories and two keys in the folder that the restore reads.

// start starts a site's node. East encrypts its backups with the newest key.
func (d *drill) start(ctx context.Context, s *harness.Cluster, label string) error {
	var flags []string
	if s.Name == eastName {
		flags = []string{"--backup.key_file=" + d.keyFiles[0], "--backup.decryption_key_files=" + strings.Join(d.keyFiles[1:], ",")}
	}
	if err := s.Start(ctx, flags...); err != nil {
		return err
	}
	d.usage.daemons[label] = s.Nodes[0].Pid()
	return nil
}

func (d *drill) killEast() {
	d.usage.sampleDaemons()
	delete(d.usage.daemons, eastName)
	d.east.Kill()
}

// addKey creates the key that east encrypts with from its next start on.
func (d *drill) addKey(ctx context.Context) error {
	file := filepath.Join(d.dir, fmt.Sprintf("backup-%d.key", len(d.keyFiles)+1))
	if _, err := harness.Output(exec.CommandContext(ctx, d.binary, "backup", "key", file)); err != nil {
		return err
	}
	d.keyFiles = append([]string{file}, d.keyFiles...)
	return d.secrets.addFiles(file)
}

// rotateKey comes after the last backup, so a restore needs the old key for its base and both for its log.
func (d *drill) rotateKey(ctx context.Context) error {
	if err := d.addKey(ctx); err != nil {
		return err
	}
	d.killEast()
	if err := d.start(ctx, d.east, eastName); err != nil {
		return err
	}
	if err := d.awaitArchive(ctx, d.as(d.east, backupName), time.Now()); err != nil {
		return err
	}
	var report struct{ Keys []struct{ State string } }
	err := d.east.Status(ctx, &report, "backup", "keys", "--unused", d.keyFiles[1])
	if err == nil && (len(report.Keys) != 1 || report.Keys[0].State != "needed") {
		err = fmt.Errorf("the old key is shown as %v, want it needed", report.Keys)
	}
	return err
}

// rollBack puts east back to an image of its disk, after its later writes have reached west and the
// archive. West must return them, and the operator takes the backup that the archive then needs.
func (d *drill) rollBack(ctx context.Context) error {
	image, backup := d.east.Nodes[0].DataDir+".image", d.as(d.east, backupName)
	d.killEast()
	if _, err := harness.Output(exec.CommandContext(ctx, "cp", "-a", d.east.Nodes[0].DataDir, image)); err != nil {
		return err
	}
	if err := d.start(ctx, d.east, eastName); err != nil {
		return err
	}
	if err := d.awaitArchive(ctx, backup, time.Now().Add(time.Second)); err != nil {
		return err
	}
	if err := d.loseEast(ctx); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(d.east.Nodes[0].DataDir), os.Rename(image, d.east.Nodes[0].DataDir)); err != nil {
		return err
	}
	if err := d.start(ctx, d.east, eastName); err != nil {
		return err
	}
	if err := d.awaitLinks(ctx, d.east); err != nil {
		return err
	}
	if err := d.startWriter(ctx, d.east); err != nil {
		return err
	}
	return d.takeBackup(ctx)
}
