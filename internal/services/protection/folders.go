package protection

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
)

// mournFor is how long a folder that nothing writes to any more is still listed as missing.
const mournFor = 7 * 24 * time.Hour

// folder is what is known of a backup folder.
type folder struct {
	admin.BackupFolder
	*contents // empty unless its state is ok
	inUse     bool
	written   time.Time   // when it last got a backup; zero if unknown
	writtenBy string      // the newest job that did
	jobs      []backupJob // that wrote to it, as far as the control plane still has them
	lastRead  *contents   // by the last reading that succeeded; nil if none has
	expected  string      // the identity that its schedules insist on; "" = none
	foreign   bool        // it belongs to another cluster
	uncut     error       // Options.ClusterCuts
	used      bool        // an archive writes to it, or one of its schedules has made a backup
	mirror    *mirrorJob  // that writes to it, or nil
}

// replaced reports whether a folder that was read is another one than its schedules have used.
func (d *folder) replaced() bool {
	if d.expected == create.UsedFolder {
		return !d.scheduled
	}
	return d.expected != "" && d.expected != d.identity
}

// unused reports whether a folder is missing only because no backup has created it yet.
func (d *folder) unused() bool {
	return d.State == admin.FolderMissing && !d.foreign && !d.used && d.mirror == nil &&
		d.written.IsZero() && d.expected == "" && d.Identity == "" && d.lastRead == nil
}

// backupJob is a backup that has succeeded.
type backupJob struct {
	spec    create.Spec
	endUnix int64
}

// mayHold reports whether a folder that cannot be read may have had a backup of a table. A table
// without a creation time stands for all that have had its name.
func (d *folder) mayHold(t admin.Table) bool {
	named := func(j backupJob) bool {
		return j.endUnix >= t.Created.Unix() && (j.spec.All || slices.Contains(j.spec.Tables, t.Name))
	}
	switch {
	case slices.ContainsFunc(d.jobs, named):
		return true
	case d.lastRead != nil: // jobs are kept for longer than readings, so they cover the time since
		return len(d.lastRead.byID[t.ID]) > 0 || t.Created.IsZero() && len(d.lastRead.byName[t.Name]) > 0
	case d.written.IsZero() || d.written.Before(t.Created):
		return false
	}
	// Backups can outlive their jobs. That matters if they may still exist, or if nothing else is known.
	return d.State != admin.FolderMissing || len(d.jobs) == 0
}

// folderState is kept between the readings of a folder.
type folderState struct {
	reading[*contents]
	scanner  scanner
	lastRead atomic.Pointer[contents]
}

// readFolders reads every folder that the cluster knows of.
func (m *Monitor) readFolders(ctx context.Context, f *facts) []folder {
	folders := f.knownFolders(m.opts.BackupFolders())
	var all sync.WaitGroup
	for i := range folders {
		all.Go(func() { m.readFolder(ctx, f, &folders[i]) })
	}
	all.Wait()
	return slices.DeleteFunc(folders, func(d folder) bool {
		return d.State == admin.FolderMissing && !d.inUse && time.Since(d.written) > mournFor
	})
}

// knownFolders lists the folders of backups, schedules and archives, by URL.
func (f *facts) knownFolders(remembered map[string]time.Time) (folders []folder) {
	known := map[string]folder{}
	for url, at := range remembered {
		known[url] = folder{written: at}
	}
	for _, j := range slices.Backward(f.jobs) { // earlier releases did not remember folders
		if spec, is := backupSpec(j.Kind, j.Spec); is && j.Phase == "done" {
			jobs := append(known[spec.To].jobs, backupJob{spec, j.EndUnix})
			known[spec.To] = folder{written: time.Unix(j.EndUnix, 0), writtenBy: j.ID, jobs: jobs}
		}
	}
	use := func(url string, used bool) {
		d := known[url]
		d.inUse, d.used = true, d.used || used
		known[url] = d
	}
	for _, plan := range f.backupPlans() {
		use(plan.spec.To, plan.GoodUnix != 0)
	}
	for i := range f.streams {
		if url, is := archiveFolder(&f.streams[i]); is {
			use(url, true)
		}
	}
	for _, m := range f.mirrorJobs() {
		use(m.spec.From, false)
		d := known[m.spec.To]
		d.inUse, d.mirror = true, &m
		known[m.spec.To] = d
	}
	urls := slices.Sorted(maps.Keys(known))
	for _, url := range urls {
		d := known[url]
		if !d.inUse && slices.ContainsFunc(urls, func(other string) bool { return known[other].inUse && retention.SameFolder(other, url) }) {
			continue
		}
		d.URL, d.Local = url, isLocal(url)
		folders = append(folders, d)
	}
	return folders
}

func (m *Monitor) readFolder(ctx context.Context, f *facts, d *folder) {
	if strings.HasPrefix(d.URL, s3.Scheme) { // its host is a bucket
		endpoint, _ := m.opts.S3Endpoint(ctx, d.URL) // reading the folder reports the error
		d.Local = isLocal(endpoint)
	}
	state := m.folders.of(d.URL)
	url := d.URL
	mirror := d.mirror
	state.expire(ctx, f.fresh)
	if m.opts.Scheduled != nil {
		d.expected = m.opts.Scheduled(url)
	}
	if m.opts.Remembered != nil {
		d.Identity = m.opts.Remembered(url)
	}
	if m.opts.ClusterCuts != nil {
		d.uncut = m.opts.ClusterCuts(url)
	}
	// A new backup, a recalled table, or a report that was missing shows at once.
	version := fmt.Sprint(d.written.Unix(), d.writtenBy, d.expected, f.known.Incarnations, f.known.KeysUnknown, f.known.KeysDiffer, f.silentTables())
	found, at, err := state.get(ctx, m.tasks, version, func(ctx context.Context) (found *contents, err error) {
		err = m.withStore(ctx, url, f.info.UUID, func(s *store.Store) (err error) {
			if found, err = state.scanner.scan(ctx, s, &f.known); err == nil {
				found.windows = state.scanner.readWindows(ctx, s, &f.known, f.promisedIn(url, mirror, found.byID), url, f.originOf(url), m.opts.Notes)
			}
			return err
		})
		if err == nil {
			state.lastRead.Store(found)
		}
		return found, err
	})
	if err != nil {
		found = new(contents)
	}
	d.contents = found
	d.Checked = at.UTC()
	d.Backups = found.backups
	d.Tables = append([]string{}, slices.Sorted(maps.Keys(found.byName))...)
	d.lastRead = state.lastRead.Load()
	d.setState(err)
}

func (d *folder) setState(err error) {
	switch {
	case err == nil:
		d.State = admin.FolderOK
		return
	case errors.Is(err, errReading):
		d.State = admin.FolderReading
	case errors.Is(err, errGone):
		d.State = admin.FolderMissing
	default:
		d.State = admin.FolderUnreadable
	}
	d.Error, d.foreign = err.Error(), errors.Is(err, errForeign)
}

// errGone means that a folder is known to hold no backup of this cluster.
var errGone = errors.New("no backups of this cluster were found")

var errForeign = fmt.Errorf("%w: it belongs to cluster", errGone)

// withStore runs read with the backups of the cluster that has a UUID.
func (m *Monitor) withStore(ctx context.Context, url, uuid string, read func(*store.Store) error) error {
	files, err := m.opts.Open(ctx, url)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: the folder does not exist, as the control plane's leader sees it", errGone)
	} else if err != nil {
		return err
	}
	defer files.Close() // nothing is written
	s, err := store.Open(ctx, files)
	switch {
	case errors.Is(err, store.ErrNoStore):
		return errGone
	case err != nil:
		return err
	case s.Root().ClusterUUID != uuid:
		return fmt.Errorf("%w %s (%s)", errForeign, s.Root().ClusterName, s.Root().ClusterUUID)
	}
	return read(s.WithKey(m.opts.Key).WithAccessCheck())
}

// isLocal reports whether a URL names the nodes' own machines. A mount of remote storage looks the same.
func isLocal(folder string) bool {
	u, err := url.Parse(folder)
	if err != nil || u.Scheme == "file" { // only a file's path may contain anything
		return true
	}
	addr, _ := netip.ParseAddr(u.Hostname())
	return addr.IsLoopback() || u.Hostname() == "localhost"
}
