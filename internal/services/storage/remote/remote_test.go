package remote

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/blob"
)

func TestOpen(t *testing.T) {
	dir := t.TempDir()
	s, err := Default().Open(t.Context(), "file://"+dir+"/folder", nil)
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
	for _, url := range []string{"", "/path", "gs://bucket/a", "file://host/path"} {
		if _, err := Default().Open(t.Context(), url, nil); err == nil || !strings.Contains(err.Error(), "hdfs://HOST:PORT/PATH") {
			t.Errorf("%q: %v", url, err)
		}
	}
}

func TestFileURLWithAQueryIsRefusedAtOnce(t *testing.T) {
	if err := Check("file:///b?password=x1"); err == nil || strings.Contains(err.Error(), "x1") || Check("file:///b%3Fc") != nil {
		t.Errorf("got %v", err)
	}
}

func TestWebHDFSURLTakesNoToken(t *testing.T) {
	for _, url := range []string{"webhdfs://nn/b", "swebhdfs://nn/b"} {
		err := Check(url + "?delegation=x1")
		if err == nil || strings.Contains(err.Error(), "x1") || blob.WithoutPassword(url+"?delegation=x1") != url || Check(url) != nil {
			t.Errorf("%s: got %v", url, err)
		}
	}
}
