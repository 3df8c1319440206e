//go:build release

// Package s3_test runs nodes and commands against a real MinIO, through a proxy that injects faults.
package s3_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
	"github.com/pegasuskv/pegasus/internal/testenv/s3proxy"
)

// root is the folder that the documented policy allows.
const root = "s3://" + services.S3Bucket + "/east"

func TestMain(m *testing.M) {
	services.IsolateFromAWS()
	rig.Main(m)
}

// storage is a MinIO that nodes and commands reach at endpoint, with the documented policy.
type storage struct {
	*services.MinIO
	proxy        *s3proxy.Proxy
	endpoint     string
	keys, policy string
}

func documentedPolicies(tb testing.TB) (policies []string) {
	page, err := os.ReadFile("../../docs/reference/s3.md")
	testenv.Must(tb, err)
	for _, m := range regexp.MustCompile("(?s)```json\n(.*?)```").FindAllSubmatch(page, -1) {
		policies = append(policies, string(m[1]))
	}
	return policies
}

func newStorage(tb testing.TB, proxied bool) *storage {
	s := &storage{MinIO: services.RunMinIO(tb), keys: filepath.Join(tb.TempDir(), "keys")}
	s.policy = documentedPolicies(tb)[0]
	if s.endpoint = s.Endpoint; proxied {
		s.proxy = s3proxy.Start(tb, s.Endpoint)
		s.endpoint = s.proxy.URL
	}
	testenv.Must(tb, s.WriteLimitedCredentials(tb.Context(), s.keys, s.policy))
	tb.Setenv("PEGASUS_CLIENT_S3_ENDPOINT", s.endpoint)
	tb.Setenv("PEGASUS_CLIENT_S3_CREDENTIALS_FILE", s.keys)
	return s
}

func (s *storage) settings() string {
	return fmt.Sprintf("s3: {endpoint: %q, credentials_file: %q}", s.endpoint, s.keys)
}

func status[T any](ctx context.Context, c *rig.Cluster, args ...string) (v T, _ error) {
	out, err := c.Try(ctx, append(args, "-o", "json")...)
	if json.Unmarshal([]byte(out), &v) == nil { // an unhealthy status has an exit code too
		return v, nil
	}
	return v, fmt.Errorf("%w: %s", err, out)
}

func wantRows(t *testing.T, c *rig.Cluster, name string, want map[string]string) {
	t.Helper()
	table, err := c.Client.Table(t.Context(), name)
	testenv.Must(t, err)
	got := map[string]string{}
	for row, err := range table.ScanAll(t.Context(), client.ScanOptions{}) {
		testenv.Must(t, err)
		got[string(row.HashKey)] = string(row.Value)
	}
	if !maps.Equal(got, want) {
		t.Errorf("the %d rows of %s differ from the %d written", len(got), name, len(want))
	}
}
