//go:build release

package s3_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
	"github.com/pegasuskv/pegasus/internal/testenv/s3proxy"
)

// chaos fails one request in ten, and all that have an expired access key.
func chaos(expired string) s3proxy.Rule {
	faults := []s3proxy.Fault{s3proxy.SlowDown, s3proxy.Conflict, s3proxy.LoseAnswer, s3proxy.CutBody}
	return func(r s3proxy.Request) s3proxy.Fault {
		if r.AccessKey == expired {
			return s3proxy.Expired
		}
		if n := rand.N(10 * len(faults)); n < len(faults) {
			return faults[n]
		}
		return nil
	}
}

// readKeys returns the access key, the secret key and the session token.
func readKeys(t *testing.T, file string) (keys []string) {
	text := testenv.ReadFile(t, file)
	for _, m := range regexp.MustCompile(`= (.*)`).FindAllStringSubmatch(text, -1) {
		keys = append(keys, m[1])
	}
	return keys
}

func TestEveryJobSurvivesAFaultyServer(t *testing.T) {
	const backups = root + "/backups"
	s := newStorage(t, true)
	s.proxy.Set(chaos("none"))
	c := rig.Start(t, 3, s.settings())
	table, rows := c.CreateTable("users", 2), map[string]string{}
	write := func(n, bytes int) {
		for range n {
			key, value := fmt.Sprint("user", len(rows)), blobtest.Pattern(uint64(len(rows)), bytes)
			testenv.Must(t, table.Set(t.Context(), []byte(key), []byte("s"), value))
			rows[key] = string(value)
		}
	}
	write(200, 100<<10) // more than one part for each partition
	c.Pegasus("archive", "start", "users", "--to", backups)
	c.Pegasus("backup", "create", "--cluster", "--to", backups, "--wait")
	backedUp := maps.Clone(rows)

	oldKeys := readKeys(t, s.keys)
	s.proxy.Set(chaos(oldKeys[0]))
	write(50, 1000)
	testenv.Must(t, s.WriteLimitedCredentials(t.Context(), s.keys, s.policy))
	write(50, 1000)
	written := time.Now()
	testenv.Eventually(t, "the archive protects all rows", func(ctx context.Context) error {
		p, err := status[admin.Protection](ctx, c, "cluster", "protection")
		if err != nil || len(p.Tables) != 1 || p.Tables[0].Restorable == nil || p.Tables[0].Restorable.Reaches.Before(written) {
			return fmt.Errorf("%+v, %v", p, err)
		}
		if !p.Tables[0].Restorable.Local {
			t.Error("a server on the loopback interface counts as outside the site")
		}
		return nil
	})

	c.Pegasus("backup", "verify", backups, "latest", "--rows")
	c.Pegasus("backup", "rehearse", "--from", backups, "--wait")
	// The status promises --exact. The last cut may be before the writes.
	c.Pegasus("restore", "start", "--table", "latest", "--source", "users", "--from", backups, "--exact", "latest", "--wait")
	wantRows(t, c, "latest", rows)

	local := "file://" + filepath.Join(t.TempDir(), "copy")
	c.Pegasus("backup", "copy", backups, "latest", local)
	c.Pegasus("backup", "copy", local, "latest", root+"/copy")
	c.Pegasus("restore", "start", "--table", "copied", "--source", "users", "--from", root+"/copy", "--wait")
	wantRows(t, c, "copied", backedUp)

	c.CreateTable("loaded", 2)
	c.Pegasus("backup", "export", backups, "latest", "users", "--as", "parquet", "--to", root+"/export")
	c.Pegasus("bulkload", "build", "--input", root+"/export", "--table", "loaded", "--to", root+"/set")
	c.Pegasus("bulkload", "start", root+"/set", "--table", "loaded", "--wait")
	wantRows(t, c, "loaded", backedUp)

	bucket, prefix := new(services.S3Bucket), "east/copy/objects/"
	_, err := s.Client().CreateMultipartUpload(t.Context(), &s3.CreateMultipartUploadInput{Bucket: bucket, Key: new(prefix + "00/abandoned")})
	testenv.Must(t, err)
	c.Pegasus("backup", "rm", root+"/copy", "latest", "--yes")
	c.Pegasus("backup", "gc", root+"/copy", "--tmp-age", "0")
	objects, err := s.Client().ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: bucket, Prefix: &prefix})
	testenv.Must(t, err)
	uploads, err := s.Client().ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: bucket, Prefix: new(prefix + "00/abandoned")})
	if testenv.Must(t, err); len(objects.Contents)+len(uploads.Uploads) > 0 {
		t.Errorf("gc left %d objects and %d uploads", len(objects.Contents), len(uploads.Uploads))
	}

	said := c.Pegasus("job", "ls", "-o", "json")
	for _, n := range c.Nodes {
		log := testenv.ReadFile(t, n.Log)
		said += log
	}
	for _, secret := range slices.Concat(oldKeys[1:], readKeys(t, s.keys)[1:]) {
		if strings.Contains(said, secret) {
			t.Error("a job or a log shows a secret")
		}
	}
}

func TestARestoreNeedsOnlyToRead(t *testing.T) {
	s := newStorage(t, false)
	c := rig.Start(t, 3, s.settings())
	w := newWriter(t, c)
	w.write(40, 10<<10)
	c.Pegasus("backup", "create", "--cluster", "--to", root, "--wait")
	c.Kill()
	testenv.Must(t, s.WriteLimitedCredentials(t.Context(), s.keys,
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:ListBucket","s3:GetObject"],"Resource":["arn:aws:s3:::*"]}]}`))
	fresh := rig.Start(t, 3, s.settings())
	fresh.Pegasus("backup", "verify", root, "latest")
	fresh.Pegasus("restore", "cluster", "--from", root, "--wait")
	wantRows(t, fresh, "users", w.rows)
}

func TestInputDirectlyInABucket(t *testing.T) {
	s := newStorage(t, false)
	t.Setenv("PEGASUS_CLIENT_S3_CREDENTIALS_FILE", s.CredentialsFile)
	_, err := s.Client().PutObject(t.Context(), &s3.PutObjectInput{
		Bucket: new(services.S3Bucket), Key: new("my rows.csv"), Body: strings.NewReader("hash_key,value\nalice,1\n"),
	})
	testenv.Must(t, err)
	for _, input := range []string{"", "/", "/my rows.csv", "/*.csv"} {
		out, err := exec.Command(rig.Binary(t), "bulkload", "build", "--input", "s3://"+services.S3Bucket+input, "--preview").CombinedOutput()
		if err != nil || !strings.Contains(string(out), "alice") {
			t.Errorf("%q: %v: %s", input, err, out)
		}
	}
}

func TestAURLWithKeysIsNeitherStoredNorShown(t *testing.T) {
	c := rig.Start(t, 1, "")
	for _, url := range []string{"s3://KEY:hunter2/hunter2@bucket/a", "s3://bucket/a?secret-access-key=hunter2", "s3a://KEY:hunter2@bucket/a"} {
		_, err := c.Admin.CreateJob(t.Context(), "leak", "backup", map[string]any{"to": url, "all": true})
		if err == nil || !strings.Contains(err.Error(), "s3://BUCKET/PATH") || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", url, err)
		}
	}
	if said := c.Pegasus("job", "ls", "-o", "json") + c.Nodes[0].Tail(); strings.Contains(said, "hunter2") {
		t.Errorf("the secret is in %s", said)
	}
}

func TestDoctorFindsMistakesBeforehand(t *testing.T) {
	s := newStorage(t, false)
	doctor := func(url string, flags ...string) string {
		args := []string{"doctor", "--node.data_dir", t.TempDir(), "--storage", url, "--s3.endpoint", s.endpoint, "--s3.credentials_file", s.keys}
		out, _ := exec.Command(rig.Binary(t), append(args, flags...)...).CombinedOutput() // other checks may fail on this machine
		return strings.Join(strings.Fields(string(out)), " ")
	}
	if out := doctor(root); !strings.Contains(out, "was written, read, listed and removed") {
		t.Errorf("with the documented policy: %s", out)
	}
	left, err := s.Client().ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: new(services.S3Bucket)})
	if testenv.Must(t, err); len(left.Contents) > 0 {
		t.Errorf("it left %s", *left.Contents[0].Key)
	}
	for want, out := range map[string]string{
		"no such bucket: other": doctor("s3://other/east", "--s3.credentials_file", s.CredentialsFile),
		"set s3.region":         doctor(root, "--s3.region", "eu-west-3"),
		"need s3:PutObject":     doctor("s3://" + services.S3Bucket + "/west"),
		"may not write there":   doctor(root, "--security.storage_urls", "s3://"+services.S3Bucket+"/west"),
	} {
		if !strings.Contains(out, want) {
			t.Errorf("want %q in: %s", want, out)
		}
	}
	for _, action := range regexp.MustCompile(`s3:[A-Z]\w+`).FindAllString(s.policy, -1) {
		if action == "s3:AbortMultipartUpload" { // MinIO grants it with s3:PutObject
			continue
		}
		policy := strings.NewReplacer(`"`+action+`", `, "", `, "`+action+`"`, "").Replace(s.policy)
		testenv.Must(t, s.WriteLimitedCredentials(t.Context(), s.keys, policy))
		if out := doctor(root); !strings.Contains(out, "need "+action+" ") {
			t.Errorf("without %s: %s", action, out)
		}
	}
}
