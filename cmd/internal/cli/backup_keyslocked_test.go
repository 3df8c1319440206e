package cli_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// bucket serves a local folder as s3://vault/east. test/s3 runs the same against a real server.
type bucket struct {
	files       blob.Store
	deleted     string // the prefix of the names that have a delete marker
	lock        string // the year in which all locks end
	denied      string // a query parameter
	unversioned bool
}

func (b bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	query, name := r.URL.Query(), strings.TrimPrefix(r.URL.Path, "/vault/east/")
	data, err := blob.ReadAll(r.Context(), b.files, name, 1<<20)
	switch {
	case query.Has(b.denied):
		http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
	case query.Has("prefix"):
		b.list(w, r)
	case query.Has("retention"):
		fmt.Fprintf(w, "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>%s-06-01T00:00:00Z</RetainUntilDate></Retention>", b.lock)
	case err != nil || strings.HasPrefix(name, b.deleted) && !query.Has("versionId"):
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	default:
		if !b.unversioned {
			w.Header().Set("X-Amz-Version-Id", "1")
		}
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(string(data)))
	}
}

func (b bucket) list(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, "<Result><IsTruncated>false</IsTruncated>")
	for info := range b.files.List(r.Context(), "") {
		kinds := []string{"Version", "Contents"} // each kind of listing reads its own
		if strings.HasPrefix(info.Name, b.deleted) {
			kinds[1] = "DeleteMarker"
		}
		for i, kind := range kinds {
			if strings.HasPrefix("east/"+info.Name, r.URL.Query().Get("prefix")) {
				fmt.Fprintf(w, "<%s><Key>east/%s</Key><Size>%d</Size><VersionId>1</VersionId>"+
					"<LastModified>2020-01-01T00:00:0%dZ</LastModified></%[1]s>", kind, info.Name, info.Bytes, i)
			}
		}
	}
	fmt.Fprint(w, "</Result>")
}

func TestALockedBackupNeedsItsKey(t *testing.T) {
	keyFile, credentials := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "credentials")
	testenv.Must(t, os.WriteFile(keyFile, []byte(store.NewKeyText()), 0o600))
	testenv.Must(t, os.WriteFile(credentials, []byte("[default]\naws_access_key_id=a\naws_secret_access_key=b\n"), 0o600))
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_PROFILE", "")
	key, err := store.ReadKey(keyFile)
	testenv.Must(t, err)
	files, err := local.Open(t.TempDir())
	testenv.Must(t, err)
	s, err := store.Create(t.Context(), files, backuptest.Owner)
	testenv.Must(t, err)
	m := backuptest.Make(t, s.WithKey(key), backuptest.Table{Name: "users", Partitions: 1, Rows: backuptest.Rows(1, 3, 10)})
	testenv.Must(t, files.Remove(t.Context(), store.CopiesFolder+"/"+string(m.ID)+".json")) // as a removal does

	f := clitest.NewFake()
	f.Protections = []admin.Protection{{Folders: []admin.BackupFolder{{URL: "s3://vault/east"}}}}
	for _, n := range f.NodeList {
		f.Probes[n.Addr] = admin.NodeStatus{BackupKeys: &metaapi.BackupKeys{Decrypts: []string{key.ID()}}}
	}
	for _, c := range []struct {
		bucket
		flags, want string
		code        int
	}{
		{bucket{deleted: "backups", lock: "2999"}, "", "needed.*locked until 2999-", 10},
		{bucket{lock: "2999"}, "--gone s3://vault/east", "needed.*locked until 2999-", 10},
		{bucket{deleted: "backups", lock: "2021"}, "", "may be destroyed", 0},
		{bucket{deleted: "backups", denied: "versions"}, "", "unknown.*s3:ListBucketVersions", 10},
		{bucket{deleted: "backups", denied: "retention"}, "", "unknown.*s3:GetObjectRetention", 10},
		{bucket{deleted: "backups", denied: "versionId"}, "", "unknown", 10},
		{bucket{deleted: "backups", denied: "versions", unversioned: true}, "", "may be destroyed", 0},
	} {
		c.files = files
		server := httptest.NewServer(c.bucket)
		got := clitest.Run(t, f, "", fmt.Sprintf("backup keys --unused %s --client.s3.endpoint %s --client.s3.credentials_file %s %s",
			keyFile, server.URL, credentials, c.flags))
		if server.Close(); got.Code != c.code || !regexp.MustCompile("(?s)"+c.want).MatchString(got.Stdout+got.Stderr) {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}
