package process

import (
	"bytes"
	"os"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

// One reachable call of a method by name, as in text/template, makes the linker keep all exported methods.
// That adds a fifth to the binary.
func TestLinkerRemovesUnusedMethods(t *testing.T) {
	t.Parallel()
	binary, err := os.ReadFile(rig.Binary(t))
	testenv.Must(t, err)
	has := func(method string) bool { return bytes.Contains(binary, []byte("service/s3.(*Client)."+method+"\x00")) }
	if !has("PutObject") {
		t.Fatal("the binary does not name the methods that it uses, so this test proves nothing")
	}
	if has("PutBucketWebsite") {
		t.Error("the binary has unused methods: find the cause with go build -ldflags=-dumpdep ./cmd/pegasus 2>&1 | grep ReflectMethod")
	}
}
