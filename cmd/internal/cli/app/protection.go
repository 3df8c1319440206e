package app

import (
	"context"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// folderWait is how long a command waits for the first reading of a slow folder.
const folderWait = 30 * time.Second

// AwaitProtection asks the control plane until it has read the backup folders that matter.
func (a *App) AwaitProtection(ctx context.Context, c Cluster, matters func(url string) bool) (p admin.Protection, err error) {
	defer a.Waiting("reading the backup folders")()
	reading := func(d admin.BackupFolder) bool { return d.State == admin.FolderReading && matters(d.URL) }
	_ = a.Await(ctx, a.Poll, folderWait, func() (string, error) { // the last answer is the result, even after a timeout
		if p, err = c.Protection(ctx); err == nil && slices.ContainsFunc(p.Folders, reading) {
			return "a backup folder has not been read yet", nil
		}
		return "", nil
	})
	return p, err
}

// MirrorLag formats the lag of a mirror.
func MirrorLag(m *admin.Mirror) string {
	if m.LagMS == nil {
		return "unknown"
	}
	return (time.Duration(*m.LagMS) * time.Millisecond).Round(100 * time.Millisecond).String()
}
