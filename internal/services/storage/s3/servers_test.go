//go:build release

package s3

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/s3proxy"
)

func TestGoogleIsReadAndNotWritten(t *testing.T) {
	s, proxy, direct := proxied(t)
	create(t, direct, "a", []byte("intact"))
	proxy.Set(s3proxy.Google)
	s = openAt(t, s.client.opts, s.String())
	_, err := s.Create(t.Context(), "b", blob.Bytes(nil))
	wantError(t, err, blob.ErrReadOnly, "Google Cloud Storage")
	testenv.Must(t, blobtest.Verify(t.Context(), s, "a", []byte("intact")))
	if n := proxy.Take()[s3proxy.Put]; n > 0 {
		t.Errorf("%d writes", n)
	}
}

func TestAServerThatNeedsEqualParts(t *testing.T) {
	s, proxy, direct := proxied(t)
	s.client.layout = layout{growEvery: 1, maxParts: 3}
	proxy.Set(s3proxy.EqualParts())
	data := blobtest.Pattern(1, 3*firstPartBytes+1)
	create(t, s, "first", data[:2*firstPartBytes+1])
	testenv.Must(t, blobtest.Verify(t.Context(), direct, "first", data[:2*firstPartBytes+1]))
	proxy.Take()
	create(t, s, "too-many-parts", data)
	testenv.Must(t, blobtest.Verify(t.Context(), direct, "too-many-parts", data))
	if n := proxy.Take()[s3proxy.Complete]; n > 0 { // it fits into one large part
		t.Errorf("it tried growing parts %d more times", n)
	}
}

func TestAServerThatKnowsOnlyMD5(t *testing.T) {
	proxy, opts, until := s3proxy.Start(t, minio.Endpoint), options(), inHours(1)
	opts.Endpoint = proxy.URL
	proxy.Set(s3proxy.OnlyMD5)
	s := openAt(t, opts, lockingFolder(t).String())
	create(t, s, "a", nil)
	testenv.Must(t, s.Lock(t.Context(), "a", until))
	wantLock(t, s, "a", until)
}

func TestASeparateBucketTakesNothingFromTheEnvironment(t *testing.T) {
	other, opts := s3proxy.Start(t, minio.Endpoint), options()
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_PROFILE", "AWS_REGION"} {
		t.Setenv(name, "other")
	}
	t.Setenv("AWS_ENDPOINT_URL", other.URL)
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", other.URL)
	opts.Bucket = services.S3Bucket
	url := strings.Replace(newFolder(), services.S3Bucket, "alias", 1)
	s := openAt(t, opts, url)
	if create(t, s, "a", nil); s.String() != url {
		t.Errorf("its address is %s", s)
	}

	amazon := opts
	amazon.Endpoint = ""
	if c, err := NewClient(amazon).current(t.Context()); err != nil || c.Options().BaseEndpoint != nil { // sends no request
		t.Errorf("without an endpoint: %+v, %v", c, err)
	}

	opts.CredentialsFile = filepath.Join(t.TempDir(), "credentials")
	for profile, want := range map[string]string{
		"region = us-east-1": "has no credentials",
		"role_arn = arn:aws:iam::1:role/a\ncredential_source = Environment": "AWS_ENDPOINT_URL_S3",
	} {
		written := os.WriteFile(opts.CredentialsFile, []byte("[default]\n"+profile), 0o600)
		_, err := NewClient(opts).Open(t.Context(), url, Make, nil)
		wantError(t, errors.Join(written, err), fs.ErrPermission, want, "s3.buckets")
	}
	if got := other.Take(); len(got) > 0 {
		t.Errorf("the other server got %v", got)
	}
}
