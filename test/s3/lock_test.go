//go:build release

package s3_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

const (
	vault       = "vault"
	vaultFolder = "s3://" + vault + "/east"
)

// newVault has a bucket with Object Lock, and the documented policy for that.
func newVault(t *testing.T) *storage {
	s := newStorage(t, false)
	testenv.Must(t, s.CreateLockingBucket(t.Context(), vault))
	s.policy = strings.ReplaceAll(documentedPolicies(t)[1], ":::"+services.S3Bucket, ":::"+vault)
	testenv.Must(t, s.WriteLimitedCredentials(t.Context(), s.keys, s.policy))
	return s
}

// writer remembers the rows that it has written to the table users.
type writer struct {
	t     *testing.T
	c     *rig.Cluster
	rows  map[string]string
	count uint64
}

func newWriter(t *testing.T, c *rig.Cluster) *writer {
	c.CreateTable("users", 2)
	return &writer{t: t, c: c, rows: map[string]string{}}
}

// write returns a time after all its rows.
func (w *writer) write(n, bytes int) time.Time {
	table, err := w.c.Client.Table(w.t.Context(), "users")
	testenv.Must(w.t, err)
	for range n {
		w.count++
		key, value := fmt.Sprint("user", w.count), blobtest.Pattern(w.count, bytes)
		testenv.Must(w.t, table.Set(w.t.Context(), []byte(key), []byte("s"), value))
		w.rows[key] = string(value)
	}
	return time.Now()
}

// awaitImmutable returns what protection says of the table once its locked state reaches a time.
func awaitImmutable(t *testing.T, c *rig.Cluster, reaches, until time.Time) (table admin.TableProtection) {
	t.Helper()
	testenv.Eventually(t, "an immutable copy", func(ctx context.Context) error {
		p, err := status[admin.Protection](ctx, c, "cluster", "protection")
		if err != nil || len(p.Tables) != 1 || len(p.Tables[0].Recoverable) != 1 {
			return fmt.Errorf("%+v, %v", p, err)
		}
		table = p.Tables[0]
		if i := table.Recoverable[0].Immutable; i == nil || i.Reaches.Before(reaches) || i.Until.Before(until) {
			return fmt.Errorf("%+v of %+v", i, table)
		}
		return nil
	})
	return table
}

// vandalize does all the harm that the server allows its administrator, and returns how many versions survive.
func vandalize(t *testing.T, api *s3.Client) (survivors int) {
	ctx, bucket := t.Context(), new(vault)
	all, err := api.ListObjectVersions(ctx, &s3.ListObjectVersionsInput{Bucket: bucket})
	testenv.Must(t, err)
	for _, marker := range all.DeleteMarkers {
		_, err := api.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: marker.Key, VersionId: marker.VersionId})
		testenv.Must(t, err)
	}
	for i, v := range all.Versions {
		api.PutObjectRetention(ctx, &s3.PutObjectRetentionInput{
			Bucket: bucket, Key: v.Key, VersionId: v.VersionId, BypassGovernanceRetention: new(true), Retention: &types.ObjectLockRetention{},
		})
		_, err := api.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: v.Key, VersionId: v.VersionId, BypassGovernanceRetention: new(true)})
		if err != nil {
			survivors++
		}
		_, err = api.PutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: v.Key, Body: strings.NewReader("pay us")})
		if testenv.Must(t, err); i%2 == 0 {
			_, err = api.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: v.Key})
			testenv.Must(t, err)
		}
	}
	return survivors
}

func TestALockedArchiveSurvivesStolenCredentials(t *testing.T) {
	s := newVault(t)
	c := rig.Start(t, 3, s.settings())
	w := newWriter(t, c)
	w.write(40, 10<<10)
	c.Pegasus("archive", "start", "users", "--to", vaultFolder)
	c.Pegasus("backup", "create", "--cluster", "--to", vaultFolder, "--wait")
	w.write(10, 100) // may be unarchived when the settings change
	c.Pegasus("archive", "start", "users", "--to", vaultFolder, "--lock", "1h")
	awaitImmutable(t, c, w.write(10, 100), time.Now().Add(time.Hour))

	csv := testenv.TempFile(t, "rows.csv", "hash_key,sort_key,value\nloaded,s,yes\n")
	c.Pegasus("bulkload", "build", "--input", csv, "--table", "users", "--to", "file://"+csv+".set")
	c.Pegasus("bulkload", "start", "file://"+csv+".set", "--table", "users", "--wait")
	w.rows["loaded"] = "yes"
	c.Pegasus("archive", "start", "users", "--to", vaultFolder, "--retain-time", "48h") // keeps the lock
	point, want := w.write(10, 100), maps.Clone(w.rows)
	if table := awaitImmutable(t, c, w.write(10, 100), time.Now().Add(time.Hour)); strings.Contains(fmt.Sprint(table.Problems), "immutable") {
		t.Errorf("problems: %v", table.Problems)
	}

	for _, n := range c.Nodes {
		if log, _ := os.ReadFile(n.Log); strings.Contains(string(log), "cannot write to a log archive") {
			t.Errorf("node %d had trouble with a healthy server", n.ID)
		}
	}

	c.Kill()
	view := vaultFolder + "/.as-of/" + time.Now().UTC().Format(time.RFC3339Nano)
	if vandalize(t, s.Client()) == 0 {
		t.Fatal("nothing survived")
	}
	fresh := rig.Start(t, 3, s.settings())
	restore := []string{"restore", "start", "--table", "users", "--source", "users", "--exact", point.UTC().Format(time.RFC3339Nano), "--wait", "--from"}
	if _, err := fresh.Try(t.Context(), append(restore, vaultFolder)...); err == nil {
		t.Fatal("the folder is not damaged")
	}
	fresh.Pegasus("backup", "verify", view, "latest")
	fresh.Pegasus(append(restore, view)...)
	wantRows(t, fresh, "users", want)
}

func TestABackupExtendsTheLocksOfWhatItReuses(t *testing.T) {
	s := newVault(t)
	c := rig.Start(t, 3, s.settings())
	newWriter(t, c).write(40, 10<<10)
	backUp := func(flags ...string) time.Time {
		began := time.Now()
		c.Pegasus(append([]string{"backup", "create", "--cluster", "--to", vaultFolder, "--wait"}, flags...)...)
		return began
	}
	first := awaitImmutable(t, c, backUp("--lock", "1h"), time.Now().Add(time.Hour)).Recoverable[0]

	backUp()
	testenv.Eventually(t, "the unlocked backup is the base", func(context.Context) error {
		r := awaitImmutable(t, c, time.Time{}, time.Time{}).Recoverable[0]
		if r.Base == first.Base {
			return fmt.Errorf("%+v", r)
		}
		if *r.Immutable != *first.Immutable {
			t.Errorf("the locked copy was %+v, and is %+v", first.Immutable, r.Immutable)
		}
		return nil
	})

	awaitImmutable(t, c, backUp("--lock", "48h"), time.Now().Add(48*time.Hour))
	objects, err := s.Client().ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: new(vault), Prefix: new("east/objects/")})
	if testenv.Must(t, err); len(objects.Contents) == 0 {
		t.Fatal("the backups have no objects")
	}
	for _, object := range objects.Contents {
		lock, err := s.Client().GetObjectRetention(t.Context(), &s3.GetObjectRetentionInput{Bucket: new(vault), Key: object.Key})
		if err != nil || time.Until(*lock.Retention.RetainUntilDate) < 48*time.Hour {
			t.Errorf("%s: %+v, %v", *object.Key, lock, err)
		}
	}
}

// A bucket's default retention locks a new manifest, but not the old objects that it names.
func TestProtectionBelievesOnlyTheServer(t *testing.T) {
	s := newVault(t)
	c := rig.Start(t, 3, s.settings())
	newWriter(t, c).write(40, 10<<10)
	c.Pegasus("backup", "create", "--cluster", "--to", vaultFolder, "--wait")
	retention := &types.ObjectLockRetention{Mode: types.ObjectLockRetentionModeCompliance, RetainUntilDate: new(time.Now().Add(time.Hour))}
	all, err := s.Client().ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: new(vault)})
	testenv.Must(t, err)
	for _, object := range all.Contents {
		if retention.Mode = types.ObjectLockRetentionModeCompliance; strings.Contains(*object.Key, "/objects/") {
			retention.Mode = types.ObjectLockRetentionModeGovernance
		}
		_, err := s.Client().PutObjectRetention(t.Context(), &s3.PutObjectRetentionInput{Bucket: new(vault), Key: object.Key, Retention: retention})
		testenv.Must(t, err)
	}
	c.Pegasus("backup", "schedule", "set", "yearly", "--cron", "0 0 29 2 *", "--cluster", "--to", vaultFolder, "--lock", "48h")
	c.Pegasus("backup", "schedule", "set", "yearly", "--cron", "1 0 29 2 *", "--cluster", "--to", vaultFolder) // keeps the lock
	testenv.Eventually(t, "a complaint", func(ctx context.Context) error {
		p, err := status[admin.Protection](ctx, c, "cluster", "protection")
		if err != nil || !strings.Contains(fmt.Sprint(p.Tables[0].Problems), "no backup in "+vaultFolder+" is immutable") {
			return fmt.Errorf("%+v, %v", p, err)
		}
		if i := p.Tables[0].Recoverable[0].Immutable; i != nil {
			t.Errorf("it shows %+v", i)
		}
		return nil
	})
}

func TestAFolderThatWasEmptiedIsNotLockedAgain(t *testing.T) {
	s := newVault(t)
	c := rig.Start(t, 3, s.settings())
	newWriter(t, c).write(10, 100)
	backUp := []string{"backup", "create", "--cluster", "--to", vaultFolder, "--wait"}
	c.Pegasus(append(backUp, "--lock", "1h")...)
	all, err := s.Client().ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: new(vault)})
	testenv.Must(t, err)
	for _, object := range all.Contents {
		_, err := s.Client().DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: new(vault), Key: object.Key})
		testenv.Must(t, err)
	}
	if _, err := c.Try(t.Context(), "restore", "cluster", "--from", vaultFolder); err == nil || !strings.Contains(err.Error(), "/.as-of/TIME") {
		t.Errorf("a restore does not point to the view: %v", err)
	}
	if _, err := c.Try(t.Context(), append(backUp, "--lock", "1h", "--new-folder")...); err == nil || !strings.Contains(err.Error(), "emptied and used again") {
		t.Errorf("a locked backup: %v", err)
	}
	c.Pegasus(append(backUp, "--new-folder")...)
}

func TestALockedArchiveOutlivesItsRoot(t *testing.T) {
	s := newVault(t)
	c := rig.Start(t, 3, s.settings())
	w := newWriter(t, c)
	c.Pegasus("backup", "schedule", "set", "yearly", "--cron", "1 0 29 2 *", "--cluster", "--to", vaultFolder, "--archive", "--lock", "1h")
	awaitImmutable(t, c, w.write(10, 100), time.Now())
	_, err := s.Client().DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: new(vault), Key: new("east/" + store.RootFile)})
	testenv.Must(t, err)
	awaitImmutable(t, c, w.write(10, 100), time.Now())
	c.Pegasus("backup", "create", "--cluster", "--to", vaultFolder, "--wait", "--lock", "1h")
}

func TestWhatCannotBeLockedIsRefused(t *testing.T) {
	s := newStorage(t, false)
	s.keys = s.CredentialsFile
	c := rig.Start(t, 3, s.settings())
	c.CreateTable("users", 2)
	for _, command := range [][]string{{"backup", "create", "--cluster", "--wait"}, {"archive", "start", "users"}} {
		for want, flags := range map[string][]string{
			"enable Object Lock":    {"--to", root, "--lock", "1h"},
			"no such bucket":        {"--to", "s3://other/east"},
			"needs an s3:// folder": {"--to", "file://" + t.TempDir(), "--lock", "1h"},
			"30 s is out of range":  {"--to", root, "--lock", "30s"},
			"600 s is out of range": {"--to", root, "--lock", "-1h"},
			"view of the past":      {"--to", root + "/.as-of/2020-01-01T00:00:00Z"},
		} {
			if out, err := c.Try(t.Context(), append(command, flags...)...); err == nil || !strings.Contains(out+err.Error(), want) {
				t.Errorf("%v %v: %v %s", command, flags, err, out)
			}
		}
	}
	if streams, err := c.Admin.Streams(t.Context()); err != nil || len(streams) > 0 {
		t.Errorf("archives are left: %+v, %v", streams, err)
	}

	const running = root + "/running"
	c.Pegasus("archive", "start", "users", "--to", running)
	if _, err := c.Try(t.Context(), "archive", "start", "users", "--to", running, "--lock", "1h"); err == nil || !strings.Contains(err.Error(), "enable Object Lock") {
		t.Errorf("a lock on a running archive: %v", err)
	}
	refused := time.Now()
	testenv.Eventually(t, "the archive continues", func(ctx context.Context) error {
		streams, err := c.Admin.Streams(ctx)
		if err == nil && streams[0].Out.Reached.Before(refused) {
			err = fmt.Errorf("%+v", streams[0].Out)
		}
		return err
	})
}

// One folder is locked by its schedule. The other is the locked mirror of a local folder.
func TestALockedClusterSurvivesStolenCredentials(t *testing.T) {
	for name, protect := range map[string]func(c *rig.Cluster, schedule []string, local string){
		"schedule": func(c *rig.Cluster, schedule []string, _ string) {
			c.Pegasus(append(schedule, vaultFolder, "--lock", "1h")...)
		},
		"mirror": func(c *rig.Cluster, schedule []string, local string) {
			c.Pegasus(append(schedule, local)...)
			c.Pegasus("backup", "mirror", "start", local, vaultFolder, "--lock", "1h", "--every", "1s", "--keep-for", "1h")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, key := newVault(t), filepath.Join(t.TempDir(), "key")
			testenv.Must(t, os.WriteFile(key, []byte(store.NewKeyText()), 0o600))
			settings := fmt.Sprintf("%s\nbackup: {key_file: %q, require_authentication: true}", s.settings(), key)
			c := rig.Start(t, 3, settings)
			w := newWriter(t, c)
			w.write(40, 10<<10)
			schedule := []string{"backup", "schedule", "set", "all", "--cron", "0 0 29 2 *", "--cluster", "--archive", "--wait", "--to"}
			protect(c, schedule, "file://"+t.TempDir())
			c.CreateTable("late", 2)
			c.Pegasus("kv", "set", "late", "k", "s", "v")
			w.write(10, 100)
			var reaches time.Time // a cut after the writes, with time for its list
			testenv.Eventually(t, "both tables are immutable", func(ctx context.Context) error {
				p, err := status[admin.Protection](ctx, c, "cluster", "protection")
				for _, table := range p.Tables {
					r := p.RecoverableOf(table.TableID, vaultFolder)
					if r == nil || r.Immutable == nil || strings.Contains(fmt.Sprint(table.Problems), "immutable") {
						return fmt.Errorf("%+v", table)
					}
					if table.Table == "late" && reaches.IsZero() {
						reaches = time.Now().Add(8 * time.Second)
					}
					if reaches.IsZero() || r.Immutable.Reaches.Before(reaches) {
						err = fmt.Errorf("%+v", r.Immutable)
					}
				}
				return err
			})

			c.Kill()
			vandalize(t, s.Client())
			view := viewOfNow(vaultFolder) // every file is deleted or overwritten
			fresh := rig.Start(t, 3, settings)
			fresh.Pegasus("restore", "cluster", "--at", "latest", "--from", view, "--wait")
			wantRows(t, fresh, "users", w.rows)
			wantRows(t, fresh, "late", map[string]string{"k": "v"})
			if said, _ := fresh.Try(t.Context(), "backup", "keys", vaultFolder); !strings.Contains(said, "log that are locked until") {
				t.Errorf("backup keys: %s", said)
			}
		})
	}
}

func TestAScheduleDoesNotArchiveWhereItCannotLock(t *testing.T) {
	s := newStorage(t, false)
	c := rig.Start(t, 3, s.settings())
	newWriter(t, c)
	if _, err := c.Try(t.Context(), "backup", "create", "--cluster", "--lock", "1h", "--wait", "--dry-run", "--to", root); err == nil ||
		!strings.Contains(err.Error(), "a test file") {
		t.Errorf("the dry run of a locked backup: %v", err)
	}
	_, err := c.Try(t.Context(), "backup", "schedule", "set", "all", "--cron", "0 0 29 2 *", "--cluster", "--archive", "--lock", "1h",
		"--to", "s3://"+services.S3Bucket+"/east")
	if said := c.Pegasus("archive", "status"); err == nil || !strings.Contains(err.Error(), "cannot lock objects") ||
		!strings.Contains(said, "no table is archived") {
		t.Errorf("%v\n%s", err, said)
	}

	_, err = s.Client().PutBucketLifecycleConfiguration(t.Context(), &s3.PutBucketLifecycleConfigurationInput{
		Bucket: new(services.S3Bucket), LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: []types.LifecycleRule{{
			ID: new("week"), Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{Prefix: new("")},
			Expiration: &types.LifecycleExpiration{Days: new(int32(7))},
		}}},
	})
	testenv.Must(t, err)
	set := []string{"backup", "schedule", "set", "all", "--cron", "0 0 29 2 *", "--cluster", "--to", root, "--keep-for"}
	if _, err := c.Try(t.Context(), append(set, "720h")...); err == nil || !strings.Contains(err.Error(), "less than --keep-for") {
		t.Errorf("a window that the bucket does not keep: %v", err)
	}
	c.Pegasus(append(set, "72h")...)
}
