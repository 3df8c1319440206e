//go:build release

package main

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

func TestDrill(t *testing.T) {
	binary, err := harness.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	o := options{
		binary: binary, sparkPOM: "../../spark/pom.xml", dir: t.TempDir(), storage: "hdfs",
		size: 16 << 20, partitions: 4, stall: 3 * time.Minute, secure: true,
	}
	if err := run(t.Context(), o, t.Output()); err != nil {
		t.Fatal(err)
	}
}
