package guard

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/internal/services/config"
)

func TestALinkCannotSendTheS3KeysAway(t *testing.T) {
	cfg, dir := config.DefaultServer(), t.TempDir()
	cfg.Security.SecretFiles, cfg.S3.CredentialsFile = []string{dir}, filepath.Join(dir, "s3")
	if err := checkSecretFile(&cfg, filepath.Join(dir, "kafka"), true); err != nil {
		t.Error(err)
	}
	cfg.S3.Buckets = []config.S3Bucket{{Settings: config.S3{CredentialsFile: filepath.Join(dir, "vault")}}}
	for _, name := range []string{"s3", "vault"} {
		if err := checkSecretFile(&cfg, filepath.Join(dir, name), true); !errors.Is(err, ErrNotAllowed) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestTheAllowListCoversS3(t *testing.T) {
	cfg := config.DefaultServer()
	cfg.Security.StorageURLs = []string{"s3://backups/east"}
	for url, allowed := range map[string]bool{
		"s3://backups/east/a": true, "s3://backups/east/.as-of/2026-12-01T10:15:00+01:00": true,
		"s3://backups/eastern": false, "s3://backups/east/../west": false, "s3://other/east": false, "hdfs://backups/east": false,
		"s3://backups/.as-of/2026-12-01T10:15:00Z/../../west": false,
	} {
		if err := (resources{sources: []string{url}}).check(&cfg, true); (err == nil) != allowed {
			t.Errorf("%s: %v", url, err)
		}
	}
}
