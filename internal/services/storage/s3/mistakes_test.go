//go:build release

package s3

import (
	"encoding/pem"
	"errors"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/s3proxy"
)

func file(t *testing.T, content string) string {
	name := filepath.Join(t.TempDir(), "file")
	testenv.Must(t, os.WriteFile(name, []byte(content), 0o700))
	return name
}

func keysFile(t *testing.T, access, secret string) string {
	name := file(t, "")
	testenv.Must(t, services.WriteS3Credentials(name, access, secret, ""))
	return name
}

func tlsFront(t *testing.T) (endpoint, caFile string) {
	target, err := url.Parse(minio.Endpoint)
	testenv.Must(t, err)
	front := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(target))
	front.Config.ErrorLog = log.New(io.Discard, "", 0)
	front.StartTLS()
	t.Cleanup(front.Close)
	return front.URL, file(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw})))
}

func TestOpenNamesTheMistake(t *testing.T) {
	secure, _ := tlsFront(t)
	answering := func(header, value string, fault s3proxy.Fault) string {
		proxy := s3proxy.Start(t, minio.Endpoint)
		proxy.Set(func(s3proxy.Request) s3proxy.Fault {
			return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
				w.Header().Set(header, value)
				fault(w, r, server)
			}
		})
		return proxy.URL
	}
	for name, c := range map[string]struct {
		change func(*Options)
		kind   error
		says   string
	}{
		"region": {func(o *Options) { o.Region = "eu-west-3" }, fs.ErrPermission, "not in region eu-west-3: set s3.region"},
		"region at Amazon": {func(o *Options) {
			o.Endpoint = answering("X-Amz-Bucket-Region", "eu-west-3", s3proxy.Refuse(http.StatusMovedPermanently, "PermanentRedirect"))
		}, fs.ErrPermission, "set s3.region to eu-west-3"},
		"clock": {func(o *Options) {
			o.Endpoint = answering("Date", time.Now().Add(90*time.Minute).UTC().Format(http.TimeFormat), s3proxy.Refuse(http.StatusForbidden, "RequestTimeTooSkewed"))
		}, fs.ErrPermission, "clock differs"},
		"expired":      {func(o *Options) { o.Endpoint = answering("X", "", s3proxy.Expired) }, blob.ErrUnavailable, "expired"},
		"access key":   {func(o *Options) { o.CredentialsFile = keysFile(t, "nobody", services.S3SecretKey) }, fs.ErrPermission, "does not know the access key"},
		"secret key":   {func(o *Options) { o.CredentialsFile = keysFile(t, services.S3AccessKey, "wrong") }, fs.ErrPermission, "secret key does not match"},
		"no keys":      {func(o *Options) { o.CredentialsFile = "" }, blob.ErrUnavailable, "no S3 credentials were found: set s3.credentials_file"},
		"no keys file": {func(o *Options) { o.CredentialsFile += ".missing" }, fs.ErrPermission, "s3.credentials_file"},
		"bare keys":    {func(o *Options) { o.CredentialsFile = file(t, "a:"+services.S3SecretKey) }, fs.ErrPermission, "profile [default] is not in"},
		"profile":      {func(o *Options) { o.Profile = "other" }, fs.ErrPermission, "profile [other] is not in"},
		"keys from a program": {func(o *Options) {
			o.CredentialsFile = file(t, "[default]\ncredential_process = echo "+services.S3SecretKey+"\n")
		}, blob.ErrUnavailable, "credential_process"},
		"port":       {func(o *Options) { o.Endpoint = "http://" + testenv.FreeAddr(t) }, blob.ErrUnavailable, "connection refused"},
		"no TLS":     {func(o *Options) { o.Endpoint = strings.Replace(o.Endpoint, "http", "https", 1) }, fs.ErrPermission, "does not use TLS"},
		"unknown CA": {func(o *Options) { o.Endpoint = secure }, fs.ErrPermission, "s3.ca_file"},
		"CA file":    {func(o *Options) { o.CAFile = o.CredentialsFile }, fs.ErrPermission, "no certificate"},
	} {
		t.Run(name, func(t *testing.T) {
			opts := options()
			c.change(&opts)
			_, err := NewClient(opts).Open(t.Context(), newFolder(), Make, nil)
			wantError(t, err, c.kind, c.says)
		})
	}
	_, err := NewClient(options()).Open(t.Context(), "s3://no-such/folder", Make, nil)
	if wantError(t, err, fs.ErrNotExist, "no such bucket: no-such"); errors.Is(err, ErrEmpty) {
		t.Error("a missing bucket passes for an empty folder")
	}
}

func TestTLSWithAPrivateCA(t *testing.T) {
	opts := options()
	opts.Endpoint, opts.CAFile = tlsFront(t)
	s := openAt(t, opts, newFolder())
	lifeOfAFile(t, s, s, large)
}

func limited(t *testing.T, policy string) string {
	name := file(t, "")
	testenv.Must(t, minio.WriteLimitedCredentials(t.Context(), name, policy))
	return name
}

func allowing(actions string) string {
	return `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":[` + actions + `],"Resource":["arn:aws:s3:::*"]}]}`
}

func TestADenialNamesThePermission(t *testing.T) {
	url, opts := newFolder(), options()
	create(t, openAt(t, opts, url), "a", []byte("x"))
	opts.CredentialsFile = limited(t, allowing(`"s3:ListBucket"`))
	s := openAt(t, opts, url)
	_, err := s.Stat(t.Context(), "a")
	wantError(t, err, fs.ErrPermission, getAction)
	_, err = s.Create(t.Context(), "b", blob.Bytes(nil))
	wantError(t, err, fs.ErrPermission, putAction)
	_, err = s.Temporaries(t.Context())
	wantError(t, err, fs.ErrPermission, listUploadsAction)

	opts.CredentialsFile = limited(t, allowing(`"s3:ListBucket","s3:GetObject"`))
	s = openAt(t, opts, url)
	testenv.Must(t, blobtest.Verify(t.Context(), s, "a", []byte("x")))
	wantError(t, s.Remove(t.Context(), "a"), fs.ErrPermission, deleteAction)
}

// Another process replaces the file, as Vault's agent and Kubernetes do.
func TestRotatedKeysAreRead(t *testing.T) {
	for _, rejection := range []s3proxy.Fault{s3proxy.Expired, s3proxy.Refuse(http.StatusForbidden, "InvalidAccessKeyId")} {
		keys := keysFile(t, services.S3AccessKey, services.S3SecretKey)
		s, proxy, direct := proxied(t, func(o *Options) { o.CredentialsFile = keys })
		testenv.Must(t, minio.WriteLimitedCredentials(t.Context(), keys, allowing(`"s3:*"`)))
		proxy.Set(func(r s3proxy.Request) s3proxy.Fault {
			if r.AccessKey == services.S3AccessKey {
				return rejection
			}
			return nil
		})
		_, err := s.Stat(t.Context(), "a") // whose answer does not say why
		wantError(t, err, fs.ErrNotExist)
		lifeOfAFile(t, s, direct, []byte("x"))
	}
}
