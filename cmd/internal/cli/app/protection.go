package app

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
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

// WarnOfBuckets prints the expiry rules and other warnings that the control plane has for some S3
// folders. It asks once, and leaves a folder that is slow or still empty to the statuses.
func (a *App) WarnOfBuckets(ctx context.Context, c Cluster, urls ...string) {
	if !slices.ContainsFunc(urls, func(url string) bool { return strings.HasPrefix(url, s3.Scheme) }) {
		return
	}
	p, _ := c.Protection(ctx) // the command has its own result
	var said []string
	for _, t := range p.Tables {
		for _, r := range t.Recoverable {
			if !slices.Contains(urls, r.Folder) {
				continue
			}
			said = append(said, r.Warnings...)
			if r.State == admin.RecoverableExpiring {
				said = append(said, r.Why)
			}
		}
	}
	slices.Sort(said)
	a.Warn(slices.Compact(said)...)
}

// MirrorLag formats the lag of a mirror.
func MirrorLag(m *admin.Mirror) string {
	if m.LagMS == nil {
		return "unknown"
	}
	return (time.Duration(*m.LagMS) * time.Millisecond).Round(100 * time.Millisecond).String()
}
