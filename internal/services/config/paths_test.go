package config

import (
	"regexp"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestTildeInEveryPathKey(t *testing.T) {
	t.Setenv("HOME", "/home/alice")
	looksLikePath := regexp.MustCompile(`^\[?/|\.(crt|key|token)$`)
	for _, cfg := range []any{new(DefaultServer()), new(DefaultClient())} {
		for _, f := range Fields(cfg) {
			if f.Kind == "text" || f.Kind == "list" {
				t.Setenv(f.Env, "~/x")
			}
		}
		if _, err := Load(cfg, "", nil); err != nil {
			t.Fatal(err)
		}
		for _, f := range Fields(cfg) {
			if expanded := f.Value() == "/home/alice/x"; expanded != looksLikePath.MatchString(f.Example) {
				t.Errorf("%s, such as %q, is %q", f.Key, f.Example, f.Value())
			}
		}
	}
}

func TestTildeInListsBucketsAndContexts(t *testing.T) {
	t.Setenv("HOME", "/h")
	t.Setenv("PEGASUS_CLIENT_BACKUP_KEY_FILE", "~/a,~b,c/~/d,~")
	cfg := DefaultClient()
	if _, err := Load(&cfg, testenv.TempFile(t, "pegasus.yaml", "client: {s3: {buckets: [{name: vault, credentials_file: ~/s3, profile: ~/p}]}}"), nil); err != nil {
		t.Fatal(err)
	}
	k := cfg.Client.With(Context{CAFile: "~/ca", CertFile: "~/crt", KeyFile: "~/key", TokenFile: "~/token"})
	bucket := k.S3.Buckets[0].Settings
	got := strings.Join([]string{k.BackupKeyFile, bucket.CredentialsFile, bucket.Profile, k.CAFile, k.CertFile, k.KeyFile, k.TokenFile}, " ")
	if want := "/h/a,~b,c/~/d,/h /h/s3 ~/p /h/ca /h/crt /h/key /h/token"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
