//go:build release

package s3_test

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

// behindTLS returns an entry of s3.buckets for the server. The test fails if that gets another's key.
func (s *storage) behindTLS(t *testing.T, name string) string {
	target, err := url.Parse(s.Endpoint)
	testenv.Must(t, err)
	keys := testenv.ReadFile(t, s.keys)
	server := httputil.NewSingleHostReverseProxy(target)
	front := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if token := r.Header.Get("X-Amz-Security-Token"); token == "" || !strings.Contains(keys, token) {
			t.Errorf("%s has the credentials of another server", r.URL)
		}
		server.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	ca := filepath.Join(t.TempDir(), "ca.crt")
	testenv.Must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw}), 0o600))
	return fmt.Sprintf("{name: %s, bucket: %s, endpoint: %q, ca_file: %q, credentials_file: %q}", name, services.S3Bucket, front.URL, ca, s.keys)
}

func (s *storage) expire(t *testing.T, prefix string, days int32) {
	_, err := s.Client().PutBucketLifecycleConfiguration(t.Context(), &s3.PutBucketLifecycleConfigurationInput{
		Bucket: new(services.S3Bucket),
		LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: []types.LifecycleRule{{
			ID: new("tidy"), Status: types.ExpirationStatusEnabled,
			Filter: &types.LifecycleRuleFilter{Prefix: &prefix}, Expiration: &types.LifecycleExpiration{Days: &days},
		}}},
	})
	testenv.Must(t, err)
}

// Both servers have a bucket and a folder with the same names.
func TestAMirrorAtASecondServer(t *testing.T) {
	const far = "s3://far/east"
	second, first := newStorage(t, false), newStorage(t, false)
	buckets := "[" + second.behindTLS(t, "far") + "]"
	t.Setenv("PEGASUS_CLIENT_S3_BUCKETS", buckets)
	settings := strings.TrimSuffix(first.settings(), "}") + ", buckets: " + buckets + "}"
	c := rig.Start(t, 3, settings)
	w := newWriter(t, c)
	w.write(40, 10<<10)
	c.Pegasus("backup", "schedule", "set", "all", "--cron", "0 2 * * *", "--keep", "14", "--cluster", "--archive", "--wait", "--to", root)
	c.Pegasus("backup", "mirror", "start", root, far, "--every", "1s", "--keep", "60")
	written := w.write(10, 100)
	await := func(folder, state string, warnings int) {
		t.Helper()
		testenv.Eventually(t, folder+" is "+state, func(ctx context.Context) error {
			p, err := status[admin.Protection](ctx, c, "cluster", "protection")
			if err != nil {
				return err
			}
			r := p.RecoverableOf(p.Tables[0].TableID, folder)
			if r == nil || r.State != state || len(r.Warnings) != warnings || r.Until.Before(written) {
				return fmt.Errorf("%+v", r)
			}
			return nil
		})
	}
	await(far, admin.RecoverableOK, 0)

	first.expire(t, "", 30)
	second.expire(t, "", 30)
	await(root, admin.RecoverableOK, 1)
	await(far, admin.RecoverableExpiring, 0)
	first.expire(t, "east/archive/", 7)
	await(root, admin.RecoverableExpiring, 0)
	for _, command := range []string{"cluster protection", "archive status", "backup mirror status"} {
		if said, err := c.Try(t.Context(), strings.Fields(command)...); err == nil || !strings.Contains(said, `"tidy"`) {
			t.Errorf("%s: %v\n%s", command, err, said)
		}
	}
	for _, command := range []string{"archive start users --to " + root, "backup mirror start --keep 60 " + root + " " + far} {
		cmd := exec.CommandContext(t.Context(), c.Binary, append(strings.Fields(command), "--meta", c.Nodes[0].Meta)...)
		if said, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(said), `"tidy"`) {
			t.Errorf("%s: %v\n%s", command, err, said)
		}
	}

	c.Kill()
	testenv.Must(t, first.Close())
	fresh := rig.Start(t, 3, settings)
	fresh.Pegasus("backup", "verify", far, "latest")
	fresh.Pegasus("restore", "start", "--table", "users", "--source", "users", "--exact", "latest", "--from", far, "--wait")
	wantRows(t, fresh, "users", w.rows)
}
