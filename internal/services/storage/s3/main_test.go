//go:build release

package s3

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/s3proxy"
)

var (
	otherServer = flag.String("s3.endpoint", "", "a server to test in place of MinIO; it needs the bucket and keys of package services")
	minio       *services.MinIO
)

func TestMain(m *testing.M) {
	flag.Parse()
	if err := withMinIO(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func withMinIO(m *testing.M) error {
	dir, err := os.MkdirTemp("", "minio-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	defer cancel()
	if minio, err = services.StartMinIO(ctx, services.MinIOOptions{Dir: dir}); err != nil {
		return err
	}
	defer minio.Close()
	services.IsolateFromAWS()
	minio.Endpoint = cmp.Or(*otherServer, minio.Endpoint)
	m.Run()
	return nil
}

func options() Options {
	return Options{Endpoint: minio.Endpoint, CredentialsFile: minio.CredentialsFile}
}

func newFolder() string { return Scheme + services.S3Bucket + "/" + strings.ToLower(rand.Text()) }

func openAt(t *testing.T, opts Options, url string) *Store {
	t.Helper()
	s, err := NewClient(opts).Open(t.Context(), url, Make, nil)
	testenv.Must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

// proxied returns a new folder behind a proxy, and the same folder without it.
func proxied(t *testing.T, change ...func(*Options)) (s *Store, proxy *s3proxy.Proxy, direct *Store) {
	t.Helper()
	proxy, opts, url := s3proxy.Start(t, minio.Endpoint), options(), newFolder()
	opts.Endpoint = proxy.URL
	for _, c := range change {
		c(&opts)
	}
	return openAt(t, opts, url), proxy, openAt(t, options(), url)
}

func impatient(o *Options) { o.RetryFor = time.Millisecond }

func create(t *testing.T, s blob.Store, name string, data []byte) {
	t.Helper()
	info, err := s.Create(t.Context(), name, blob.Bytes(data))
	if err != nil || info.Name != name || info.Bytes != int64(len(data)) {
		t.Fatalf("create %s of %d bytes: %+v, %v", name, len(data), info, err)
	}
}

func list(ctx context.Context, s blob.Store) (names []string, _ error) {
	for info, err := range s.List(ctx, "") {
		if err != nil {
			return nil, err
		}
		names = append(names, info.Name)
	}
	return names, nil
}

func wantError(t *testing.T, err, kind error, parts ...string) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Fatalf("got %v, want %v", err, kind)
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q does not say %q", err, part)
		}
	}
	if strings.Contains(err.Error(), services.S3SecretKey) {
		t.Errorf("%q shows the secret key", err)
	}
}
