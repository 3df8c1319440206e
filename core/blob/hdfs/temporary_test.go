package hdfs

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/blob"
)

func TestRemoveOpenTemporary(t *testing.T) {
	s := open(t, options(t))
	if all, err := s.Temporaries(t.Context()); err != nil || len(all) != 0 {
		t.Fatalf("in a new folder: %v, %v", all, err)
	}
	if _, err := s.Create(t.Context(), "LEFT", blob.Bytes([]byte("x"))); err != nil {
		t.Fatal(err)
	}
	c, _ := superuser(t)
	w, err := c.CreateFile(s.path(".tmp/LEFT"), 1, 1<<20, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	all, err := s.Temporaries(t.Context())
	if err != nil || len(all) != 1 || all[0].Name != ".tmp/LEFT" {
		t.Fatalf("with an open file: %v, %v", all, err)
	}
	for range 2 {
		if err := s.RemoveTemporary(t.Context(), all[0].Name); err != nil {
			t.Fatal(err)
		}
	}
	noTemporaries(t, s)
	whole(t, s, "LEFT", []byte("x"))
}
