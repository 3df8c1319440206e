package config

import (
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

func loadClient(t *testing.T, text string) (Client, error) {
	cfg, path := DefaultClient(), filepath.Join(t.TempDir(), "client.yaml")
	testenv.WriteFile(t, path, text)
	if _, err := Load(&cfg, path, nil); err != nil {
		return cfg, err
	}
	return cfg, cfg.Validate()
}

func TestBucketsFromEverySource(t *testing.T) {
	want := DefaultClient()
	want.Client.S3.Buckets = []S3Bucket{{Name: "Far.away", Bucket: "007", Settings: defaultS3()}}
	want.Client.S3.Buckets[0].Settings.CredentialsFile = "/a, b"
	for file, variable := range map[string]string{
		"client:\n  s3:\n    buckets:\n    - Name: Far.away\n      bucket: 007\n      region:\n      credentials_file: /a, b\n": "",
		string(Marshal(want, DefaultClient())):                 "",
		"client: {s3: {buckets: [{name: other, profile: p}]}}": bucketsText(want.Client.S3.Buckets, Field.Value),
	} {
		t.Setenv("PEGASUS_CLIENT_S3_BUCKETS", variable)
		if got, err := loadClient(t, file); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", file, got.Client.S3, err)
		}
	}
}

func TestMistakesInBucketsShowNoSecret(t *testing.T) {
	for text, want := range map[string]string{
		`[{name: far}]`:                                                          "buckets[0].credentials_file",
		`[{name: "s3://far", profile: p}]`:                                       "buckets[0].name",
		`[{name: far}, {name: far}]`:                                             "listed twice",
		`[{name: far, encryption: yes}]`:                                         "buckets[0].encryption",
		`[{name: far, secret_key: hunter2}]`:                                     "secret_key",
		`[{name: far, profile: [hunter2]}]`:                                      "want text",
		`[{name: far, buckets: []}]`:                                             "unknown key",
		`[{endpoint: "https://a:hunter2@b"}, {endpoint: "https://a:hunter2@c"}]`: "buckets[1].endpoint",
		`{far: {secret_key: hunter2}}`:                                           "want a list",
		`[hunter2]`:                                                              "want a list",
	} {
		cfg, err := loadClient(t, "client:\n  s3:\n    buckets: "+text)
		shown := fmt.Sprint(err)
		for _, f := range Fields(cfg) {
			shown += " " + f.PublicValue()
		}
		if !strings.Contains(shown, want) || strings.Contains(shown, "hunter2") {
			t.Errorf("%s: %s", text, shown)
		}
	}
}
