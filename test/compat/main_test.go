//suite:norace
package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

const (
	root          = "../.."
	firstRelease  = "testdata/" + harness.FirstRelease
	secondRelease = "testdata/" + harness.SecondRelease
	thirdRelease  = "testdata/" + harness.ThirdRelease
	fourthRelease = "testdata/" + harness.FourthRelease
)

func TestMain(m *testing.M) { rig.Main(m) }

// eachRelease runs a subtest for each recording.
func eachRelease(t *testing.T, test func(t *testing.T, dir string)) {
	releases, err := os.ReadDir("testdata")
	must(t, err)
	for _, r := range releases {
		t.Run(r.Name(), func(t *testing.T) { test(t, filepath.Join("testdata", r.Name())) })
	}
}

var must = testenv.Must

func readFile(t *testing.T, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(name)
	must(t, err)
	return data
}
