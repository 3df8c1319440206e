package remote

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/server/config"
)

func TestOpen(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(t.Context(), "file://"+dir+"/folder", config.HDFS{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	_, err = s.Create(t.Context(), "a/b", blob.Bytes(nil))
	if err := errors.Join(err, Destroy(t.Context(), s), s.Close()); err != nil {
		t.Error(err)
	}
	if left, _ := os.ReadDir(dir); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
	for _, url := range []string{"", "/path", "s3://bucket", "file://host/path"} {
		if _, err := Open(t.Context(), url, config.HDFS{}, nil); err == nil || !strings.Contains(err.Error(), "hdfs://HOST:PORT/PATH") {
			t.Errorf("%q: %v", url, err)
		}
	}
}

func TestFileURLWithAQueryIsRefusedAtOnce(t *testing.T) {
	if err := Check("file:///b?password=x1"); err == nil || strings.Contains(err.Error(), "x1") || Check("file:///b%3Fc") != nil {
		t.Errorf("got %v", err)
	}
}
