//go:build release

package s3

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/s3proxy"
)

func lockingFolder(t *testing.T) *Store {
	bucket := strings.ToLower(rand.Text())
	testenv.Must(t, minio.CreateLockingBucket(t.Context(), bucket))
	return openAt(t, options(), Scheme+bucket+"/folder")
}

func wantLock(t *testing.T, s *Store, name string, want time.Time) {
	t.Helper()
	if got, err := s.LockedUntil(t.Context(), name); err != nil || !got.Equal(want) {
		t.Errorf("%s is locked until %v, want %v: %v", name, got, want, err)
	}
}

func inHours(n time.Duration) time.Time { return time.Now().Add(n * time.Hour).Truncate(time.Second) }

func TestLocksOnlyGrow(t *testing.T) {
	s, short, long := lockingFolder(t), inHours(1), inHours(2)
	create(t, s, "later", nil)
	wantLock(t, s, "later", time.Time{})
	testenv.Must(t, s.Lock(t.Context(), "later", short))
	for name, data := range map[string][]byte{"small": nil, "large": large} {
		_, err := s.Create(blob.WithLock(t.Context(), short), name, blob.Bytes(data))
		testenv.Must(t, err)
	}
	for _, name := range []string{"later", "small", "large"} {
		wantLock(t, s, name, short)
		testenv.Must(t, errors.Join(s.Lock(t.Context(), name, long), s.Lock(t.Context(), name, short)))
		wantLock(t, s, name, long)
	}
	wantError(t, s.Lock(t.Context(), "missing", long), fs.ErrNotExist)

	hidden, err := s.head(t.Context(), "small")
	testenv.Must(t, errors.Join(err, s.Remove(t.Context(), "small")))
	wantError(t, s.Lock(t.Context(), "small", inHours(3)), fs.ErrNotExist)
	if hidden, err = s.headOf(t.Context(), "small", hidden.VersionId); err != nil || !lockOf(hidden).After(long) {
		t.Errorf("the lock of a hidden file was not extended: %v", err)
	}
}

func TestALockThatAnotherHasOutdone(t *testing.T) {
	direct, long := lockingFolder(t), inHours(2)
	create(t, direct, "a", nil)
	proxy, opts := s3proxy.Start(t, minio.Endpoint), options()
	opts.Endpoint = proxy.URL
	proxy.Set(s3proxy.First(s3proxy.Retain, func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if err := direct.Lock(t.Context(), "a", long); err != nil {
			t.Error(err)
		}
		server.ServeHTTP(w, r)
	}))
	testenv.Must(t, openAt(t, opts, direct.String()).Lock(t.Context(), "a", inHours(1)))
	wantLock(t, direct, "a", long)
}

func TestTheLockGoesOnTheVersionThatAViewReads(t *testing.T) {
	s, long := lockingFolder(t), inHours(2)
	for _, name := range []string{"overwritten", "replaced"} {
		create(t, s, name, []byte("intact"))
		if name == "replaced" {
			testenv.Must(t, s.Remove(t.Context(), name))
		}
		testenv.Must(t, overwrite(t, s, name))
		_, err := minio.Client().PutObjectRetention(t.Context(), &sdk.PutObjectRetentionInput{
			Bucket: &s.bucket, Key: s.key(name), Retention: &types.ObjectLockRetention{Mode: types.ObjectLockRetentionModeCompliance, RetainUntilDate: &long},
		})
		testenv.Must(t, err)
		wantLock(t, s, name, time.Time{})
		testenv.Must(t, s.Lock(t.Context(), name, long))
		wantLock(t, s, name, long)

		all, err := minio.Client().ListObjectVersions(t.Context(), &sdk.ListObjectVersionsInput{Bucket: &s.bucket, Prefix: s.key(name)})
		testenv.Must(t, err)
		for _, v := range all.Versions {
			minio.Client().DeleteObject(t.Context(), &sdk.DeleteObjectInput{Bucket: &s.bucket, Key: v.Key, VersionId: v.VersionId})
		}
		view, err := NewClient(options()).Open(t.Context(), s.String()+instant(t), Existing, nil)
		testenv.Must(t, err)
		testenv.Must(t, errors.Join(blobtest.Verify(t.Context(), view, name, []byte("intact")), view.Close()))
	}
}

func TestAFileThatWasCreatedAgainStaysInTheView(t *testing.T) {
	s, long := lockingFolder(t), inHours(2)
	create(t, s, "a", []byte("intact"))
	testenv.Must(t, errors.Join(s.Lock(t.Context(), "a", long), overwrite(t, s, "a")))
	if again, err := s.Recreated(t.Context(), "a"); again || err != nil {
		t.Errorf("an overwrite counts as a new file: %v", err)
	}
	testenv.Must(t, s.Remove(t.Context(), "a"))
	create(t, s, "a", []byte("intact"))
	if again, err := s.Recreated(t.Context(), "a"); again || err != nil {
		t.Errorf("the same content counts as a new file: %v", err)
	}
	create(t, s, "b", []byte("first"))
	testenv.Must(t, s.Remove(t.Context(), "b"))
	create(t, s, "b", []byte("other"))
	if again, err := s.Recreated(t.Context(), "b"); !again || err != nil {
		t.Errorf("it does not count as a new file: %v", err)
	}
	wantLock(t, s, "a", time.Time{})
	testenv.Must(t, s.Lock(t.Context(), "a", long))
	wantLock(t, s, "a", long)

	url := s.String() + instant(t)
	all, err := minio.Client().ListObjectVersions(t.Context(), &sdk.ListObjectVersionsInput{Bucket: &s.bucket, Prefix: s.key("a")})
	testenv.Must(t, err)
	for _, v := range all.Versions {
		minio.Client().DeleteObject(t.Context(), &sdk.DeleteObjectInput{Bucket: &s.bucket, Key: v.Key, VersionId: v.VersionId})
	}
	view, err := NewClient(options()).Open(t.Context(), url, Existing, nil)
	testenv.Must(t, err)
	testenv.Must(t, errors.Join(blobtest.Verify(t.Context(), view, "a", []byte("intact")), view.Close()))
}

func TestGovernanceModeIsNoLock(t *testing.T) {
	s, long := lockingFolder(t), inHours(2)
	create(t, s, "a", nil)
	_, err := minio.Client().PutObjectRetention(t.Context(), &sdk.PutObjectRetentionInput{
		Bucket: &s.bucket, Key: s.key("a"), Retention: &types.ObjectLockRetention{Mode: types.ObjectLockRetentionModeGovernance, RetainUntilDate: &long},
	})
	testenv.Must(t, err)
	wantLock(t, s, "a", time.Time{})
	testenv.Must(t, s.Lock(t.Context(), "a", inHours(1)))
	wantLock(t, s, "a", long)
}

func TestABucketWithoutObjectLockIsNamed(t *testing.T) {
	s := openAt(t, options(), newFolder())
	create(t, s, "a", nil)
	wantError(t, s.Lock(t.Context(), "a", inHours(1)), errors.ErrUnsupported, "enable Object Lock")
	_, err := s.Create(blob.WithLock(t.Context(), inHours(1)), "b", blob.Bytes(nil))
	wantError(t, err, errors.ErrUnsupported, "enable Object Lock")
}

// instant returns a time that the server's stamps of earlier and later requests differ from.
func instant(t *testing.T) string {
	at := time.Now().Add(5 * time.Millisecond)
	testenv.Await(t, "the clock", func() bool { return time.Since(at) > 5*time.Millisecond })
	return asOfMark + at.Format(time.RFC3339Nano)
}

func overwrite(t *testing.T, s *Store, name string) error {
	_, err := minio.Client().PutObject(t.Context(), &sdk.PutObjectInput{Bucket: &s.bucket, Key: s.key(name), Body: bytes.NewReader([]byte("damage"))})
	return err
}

func TestAViewOfThePast(t *testing.T) {
	s := lockingFolder(t)
	for _, name := range []string{"a", "a.g2", "again", "gone", "overwritten", "removed"} {
		create(t, s, name, []byte(name))
	}
	instant(t)
	testenv.Must(t, errors.Join(s.Remove(t.Context(), "gone"), s.Remove(t.Context(), "again"), overwrite(t, s, "overwritten")))
	create(t, s, "again", []byte("second"))
	url := s.String() + instant(t)
	create(t, s, "new", nil)
	create(t, s, "gone", nil)
	testenv.Must(t, errors.Join(s.Remove(t.Context(), "removed"), overwrite(t, s, "a")))

	view, err := NewClient(options()).Open(t.Context(), url, Existing, nil)
	testenv.Must(t, err)
	defer view.Close()
	if got, err := list(t.Context(), view); err != nil || !slices.Equal(got, []string{"a", "a.g2", "again", "overwritten", "removed"}) {
		t.Errorf("listed %q, %v", got, err)
	}
	for name, want := range map[string]string{"a": "a", "again": "again", "overwritten": "overwritten", "removed": "removed"} {
		if got, err := blob.ReadAll(t.Context(), view, name, 100); err != nil || string(got) != want {
			t.Errorf("%s has %q, %v", name, got, err)
		}
	}
	for _, name := range []string{"gone", "new", "ag"} {
		wantError(t, blobtest.Verify(t.Context(), view, name, nil), fs.ErrNotExist)
	}
	_, err = view.Create(t.Context(), "b", blob.Bytes(nil))
	for _, err := range []error{err, view.Remove(t.Context(), "a"), view.Destroy(t.Context()), view.Lock(t.Context(), "a", inHours(1))} {
		wantError(t, err, blob.ErrReadOnly)
	}
	if _, err := NewClient(options()).Open(t.Context(), s.String()+asOfMark+"2999-01-01T00:00:00Z", Existing, nil); err == nil {
		t.Error("it opened a view of the future")
	}
}

func TestAViewBehindMoreThanAPageOfOverwrites(t *testing.T) {
	s := lockingFolder(t)
	var want []string
	for i := range 11 {
		want = append(want, fmt.Sprintf("%02d", i))
		create(t, s, want[i], []byte("x"))
	}
	var g errgroup.Group
	g.SetLimit(4)
	for i := range pageKeys + 100 {
		g.Go(func() error { return overwrite(t, s, want[i%len(want)]) })
	}
	testenv.Must(t, g.Wait())
	view, err := NewClient(options()).Open(t.Context(), s.String()+instant(t), Existing, nil)
	testenv.Must(t, err)
	defer view.Close()
	var got []string
	for info, err := range view.List(t.Context(), "") {
		if got = append(got, info.Name); err != nil || info.Bytes != 1 {
			t.Fatalf("%+v, %v", info, err)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("listed %q", got)
	}
}
