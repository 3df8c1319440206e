package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
)

// The states of a key.
const (
	keyMissing    = "missing"    // it is needed, and a node lacks it
	keyEncrypting = "encrypting" // a node writes with it
	keyNeeded     = "needed"     // a folder has data under it
	keyUnknown    = "unknown"    // nothing that could be checked needs it
	keyUnused     = "unused"     // it may be destroyed
)

type keyRow struct {
	ID       string    `json:"id"`
	State    string    `json:"state"`
	Folders  []string  `json:"folders,omitempty"`     // that need it
	Newest   time.Time `json:"newest_data,omitzero"`  // that it encrypts there
	Encrypts []uint32  `json:"encrypts_on,omitempty"` // nodes
	Lacking  []uint32  `json:"missing_on,omitempty"`
	// When the last lock ends on a deleted file that needs it.
	LockedUntil time.Time `json:"locked_until,omitzero"`

	visible bool // a file that is not deleted needs it
}

type keyReport struct {
	Keys      []*keyRow `json:"keys"`
	Folders   []string  `json:"folders"`             // that were read
	Unchecked []string  `json:"unchecked,omitempty"` // why no key counts as unused

	rings map[uint32][]string // by node
	// incomplete says that a node, or a folder that is in use, is Unchecked.
	incomplete bool
}

// Table implements render.Tabler.
func (r *keyReport) Table() render.Table {
	t := render.Table{Columns: []string{"KEY", "STATE", "NEWEST DATA", "NEEDED IN", "ENCRYPTS ON", "MISSING ON"}, Empty: "no keys: nothing is encrypted"}
	var notes []string
	for _, k := range r.Keys {
		newest := app.Stamp(k.Newest)
		t.Rows = append(t.Rows, []string{k.ID, k.State, newest, listOf(k.Folders), listOf(k.Encrypts), listOf(k.Lacking)})
		switch k.State {
		case keyMissing:
			notes = append(notes, fmt.Sprintf("Key %s: add its file to backup.decryption_key_files on nodes %s, and restart them.", k.ID, listOf(k.Lacking)))
		case keyNeeded:
			if k.visible {
				notes = append(notes, fmt.Sprintf("Key %s is needed until the backups and log from up to %s are removed.", k.ID, newest))
			}
		case keyUnused:
			notes = append(notes, fmt.Sprintf("Key %s may be destroyed, unless a copy outside these folders needs it: %s", k.ID, listOf(r.Folders)))
		}
		if !k.LockedUntil.IsZero() {
			notes = append(notes, fmt.Sprintf("Key %s is needed by deleted backups or log that are locked until %s.", k.ID, app.Stamp(k.LockedUntil)))
		}
	}
	for _, why := range r.Unchecked {
		notes = append(notes, "Not checked: "+why)
	}
	t.Note = strings.Join(notes, "\n")
	return t
}

func listOf[T any](all []T) string {
	var words []string
	for _, v := range all {
		words = append(words, fmt.Sprint(v))
	}
	if words == nil {
		return "-"
	}
	return strings.Join(words, ", ")
}

func (r *keyReport) key(id string) *keyRow {
	i, found := slices.BinarySearchFunc(r.Keys, id, func(k *keyRow, id string) int { return strings.Compare(k.ID, id) })
	if !found {
		r.Keys = slices.Insert(r.Keys, i, &keyRow{ID: id})
	}
	return r.Keys[i]
}

func (r *keyReport) skip(format string, args ...any) {
	r.Unchecked = append(r.Unchecked, fmt.Sprintf(format, args...))
}

// askNodes asks every node itself: the control plane's leader encrypts too, and may hold no data.
func (r *keyReport) askNodes(ctx context.Context, c app.Cluster) error {
	info, err := c.Info(ctx)
	if err != nil {
		return err
	}
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return err
	}
	addrs := map[uint32]string{}
	for _, m := range info.Metas {
		addrs[m.Node] = m.Client
	}
	for _, n := range nodes {
		addrs[n.ID] = n.Addr
	}
	for _, id := range slices.Sorted(maps.Keys(addrs)) {
		switch status, err := c.Probe(ctx, addrs[id]); {
		case err != nil:
			r.skip("node %d does not answer, and may still encrypt with any key: %v", id, err)
		case status.BackupKeys == nil:
			r.skip("node %d does not report its keys: upgrade it", id)
		default:
			r.rings[id] = status.BackupKeys.Decrypts
			for _, key := range r.rings[id] {
				if k := r.key(key); key == status.BackupKeys.Encrypts {
					k.Encrypts = append(k.Encrypts, id)
				}
			}
		}
	}
	return nil
}

// readFolder looks at the pins first: a job that ends meanwhile has written its manifest by then.
// identity is the one that the cluster remembers, or "".
func (r *keyReport) readFolder(ctx context.Context, url, identity string, s *store.Store) error {
	if identity != "" && identity != s.Identity() {
		r.skip("%s: %v: mount that again. If it is lost for good, accept this one with "+
			"pegasus archive start --new-folder or pegasus backup create --new-folder", url, store.ErrNotMounted)
	}
	pins, err := s.Pins(ctx)
	if err != nil {
		return err
	}
	if len(pins) > 0 {
		r.skip("a job is using %s (%s): repeat this once it has ended", url, pins[0].Why)
	}
	return r.readKeys(ctx, url, s, time.Time{})
}

// readHidden counts the files that only a view of the folder has. It follows readFolder, so that one
// of them sees a file that is deleted meanwhile.
func (r *keyReport) readHidden(ctx context.Context, a *app.App, url string) error {
	ring, err := store.ReadKeyList(a.Client.BackupKeyFile)
	if err != nil {
		return err
	}
	return a.Storage().ReadHidden(ctx, url, func(files blob.Store, until time.Time) error {
		s, err := store.Open(ctx, files)
		if err == nil {
			err = r.readKeys(ctx, url, s.WithKey(ring), until)
		}
		if err != nil {
			r.skip("%s has deleted files that are locked until %s: %v", url, app.Stamp(until), err)
		}
		return nil
	})
}

// readKeys notes the keys that the files of s need. lockedUntil is zero unless those are hidden.
func (r *keyReport) readKeys(ctx context.Context, url string, s *store.Store, lockedUntil time.Time) error {
	p, err := archive.NewPlanner(ctx, s)
	if err != nil {
		return err
	}
	need := func(keys map[string]time.Time) {
		for id, newest := range keys {
			k := r.key(id)
			if !slices.Contains(k.Folders, url) {
				k.Folders = append(k.Folders, url)
			}
			k.visible = k.visible || lockedUntil.IsZero()
			if lockedUntil.After(k.LockedUntil) {
				k.LockedUntil = lockedUntil.UTC()
			}
			if newest.After(k.Newest) {
				k.Newest = newest.UTC()
			}
		}
	}
	keys, err := p.Keys(ctx)
	need(keys)
	if err != nil {
		return err
	}
	keys, unknown, err := p.LoadKeys(ctx)
	need(keys)
	if unknown > 0 {
		r.skip("%s has bulk-load files that do not name their key (%d): pass all keys with --key-file", url, unknown)
	}
	return err
}

// judge sets the states, and reports whether a key is missing.
func (r *keyReport) judge() (missing bool) {
	for _, k := range r.Keys {
		used := len(k.Folders)+len(k.Encrypts) > 0
		for _, node := range slices.Sorted(maps.Keys(r.rings)) {
			if used && !slices.Contains(r.rings[node], k.ID) {
				k.Lacking = append(k.Lacking, node)
			}
		}
		switch {
		case len(k.Lacking) > 0:
			k.State, missing = keyMissing, true
		case len(k.Encrypts) > 0:
			k.State = keyEncrypting
		case used:
			k.State = keyNeeded
		case len(r.Unchecked) > 0:
			k.State = keyUnknown
		default:
			k.State = keyUnused
		}
	}
	return missing
}

// knownFolders returns the folders that a cluster writes to, tests or has restored from, with their identities if known,
// and all that it remembers.
func knownFolders(ctx context.Context, c app.Cluster) (identities map[string]string, remembered []string, _ error) {
	schedules, err := c.Schedules(ctx)
	if err != nil {
		return nil, nil, err
	}
	identities = map[string]string{}
	for _, s := range schedules {
		var spec restore.RehearsalSpec
		if s.Kind == restore.RehearsalKind && json.Unmarshal(s.Spec, &spec) == nil {
			identities[spec.From] = ""
		}
	}
	jobs, err := c.Jobs(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, j := range jobs {
		var spec restore.Spec
		if j.Kind == restore.Kind && (j.Phase == "done" || !j.Ended()) && json.Unmarshal(j.Spec, &spec) == nil {
			identities[s3.WithoutView(spec.From)] = ""
		}
	}
	p, err := c.Protection(ctx)
	for _, d := range p.Folders {
		identities[d.URL] = d.Identity
	}
	return identities, p.KnownFolders, err
}

func surveyKeys(ctx context.Context, a *app.App, c app.Cluster, urls, gone []string) (*keyReport, error) {
	r := &keyReport{Keys: []*keyRow{}, Folders: []string{}, rings: map[uint32][]string{}}
	if err := r.askNodes(ctx, c); err != nil { // first: a node that has changed its key has written all that it had
		return nil, err
	}
	identities, remembered, err := knownFolders(ctx, c)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(identities, func(url, _ string) bool { return slices.Contains(gone, url) })
	urls = slices.AppendSeq(urls, maps.Keys(identities))
	defer a.Waiting("reading the backup folders")()
	for _, url := range slices.Compact(slices.Sorted(slices.Values(urls))) {
		if err := a.WithBackups(ctx, url, func(s *store.Store) error { return r.readFolder(ctx, url, identities[url], s) }); err != nil {
			r.skip("%v; %s", err, unreadRemedy(url, err))
		} else {
			r.Folders = append(r.Folders, url)
		}
		if err := r.readHidden(ctx, a, url); err != nil {
			r.skip("%s may have deleted backups that are still locked: %v", url, err)
		}
	}
	for _, url := range gone {
		_ = r.readHidden(ctx, a, url) // locks outlast the deletion of a folder, but its server may be gone too
	}
	r.incomplete = len(r.Unchecked) > 0
	for _, url := range remembered { // some come from the files of a folder, so only the operator may have them opened
		if !slices.Contains(urls, url) && !slices.Contains(gone, url) {
			r.skip("%s may have earlier backups: add that URL to read it, or add --gone with it if the folder is deleted", quote.Word(url))
		}
	}
	if len(urls)+len(gone)+len(remembered) == 0 {
		r.skip("this cluster knows no backup folder, as before its restore: give the URLs of the folders")
	}
	return r, ctx.Err()
}

// unreadRemedy puts this machine's settings first where they may be why a folder looks gone.
func unreadRemedy(url string, err error) string {
	gone := "if that folder is gone for good, add --gone " + quote.Word(url)
	if strings.HasPrefix(url, s3.Scheme) && (errors.Is(err, s3.ErrNoBucket) || !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, store.ErrNoStore)) {
		return "this command reads the bucket itself, so set client.s3 or client.s3.buckets as on the nodes. Only " + gone
	}
	return gone
}

var keyID = regexp.MustCompile(`^[0-9a-f]{8}$`)

func newBackupKeysCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "keys [URL...]",
		Short: "Show which encryption keys are needed, and which may be destroyed",
		Long: `List the keys that the cluster's nodes hold, and those that its backups and log archives need. The
command reads every folder that the cluster knows, and the given ones. Name the folders that
pegasus backup copy has written to: the cluster does not know them. Deleted files count for as long
as they are locked.

A key is unused, and may be destroyed, only if every node and every folder could be checked. The
command exits with status 10 if a node lacks a key that is needed, or if something was not checked.
Folders that the cluster no longer uses are read only if you name them. Until then, and while no folder
is known at all, no key is unused, but that alone fails only --unused.
With --unused, it exits with 0 only if that key is unused.`,
		Example: `  pegasus backup keys
  pegasus backup keys file:///mnt/vault/east --unused /etc/pegasus/backup-2025.key`,
	}
	unused := cmd.Flags().String("unused", "", "check that the key in `FILE` may be destroyed")
	gone := cmd.Flags().StringArray("gone", nil, "leave out the folder at `URL`, which was deleted")
	cmd.RunE = func(cmd *cobra.Command, urls []string) error {
		if err := app.CheckURLs(urls); err != nil {
			return err
		}
		asked, err := store.ReadKey(*unused)
		if err != nil && keyID.MatchString(*unused) {
			return app.Usagef("--unused takes the key's file, not its id")
		} else if err != nil {
			return app.Preconditionf("%v", err)
		}
		if _, err := store.ReadKeyList(a.Client.BackupKeyFile); err != nil {
			return app.Preconditionf("%v", err)
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			r, err := surveyKeys(ctx, a, c, urls, *gone)
			if err != nil {
				return err
			}
			if asked != nil {
				r.Keys = []*keyRow{r.key(asked.ID())}
			}
			healthy := !r.judge() && !r.incomplete && (asked == nil || r.Keys[0].State == keyUnused)
			if err := a.Out.Print(r); err != nil || healthy {
				return err
			}
			return app.ErrUnhealthy
		})
	}
	return cmd
}
