//go:build release

package main

import (
	"bytes"
	"regexp"
	"strings"
	"testing"

	"github.com/colinmarc/hdfs/v2"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
)

// Rows go from a table through a backup on HDFS into Spark, which changes them, and through a set on HDFS into a table of another cluster with
// another partition count. The demonstration compares what that one holds in the end with what Spark has written.
func TestDemoSpark(t *testing.T) {
	t.Parallel()
	h := services.RunHDFS(t, services.HDFSOptions{})
	demoSpark(t, h, "hdfs://"+h.Address, "/tmp")
}

//suite:soak
func TestDemoSparkOverWebHDFS(t *testing.T) {
	t.Parallel()
	h := services.RunHDFS(t, services.HDFSOptions{DataNodes: 3, Keys: true})
	striped, zone, err := h.MakeSpecialFolders(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, folder := range []string{striped, zone} {
		t.Run(folder[1:], func(t *testing.T) { demoSpark(t, h, h.WebURL(), folder) })
	}
}

func demoSpark(t *testing.T, h *services.HDFS, server, folder string) {
	// The drill builds in the same folder.
	job := []string{"flock", "../../spark/pom.xml", "mvn", "-q", "-B", "-ntp", "-f", "../../spark/pom.xml", "test", "-Dtest=RoundTripTest", "-Dsurefire.failIfNoSpecifiedTests=false",
		"-Dpegasus.from={backups}", "-Dpegasus.to={set}", "-Dmaven.test.additionalClasspath=" + h.ConfDir}
	var stdout, stderr bytes.Buffer
	args := append([]string{"demo", "spark", "--rows", "2000", "--remote", server + folder, "--"}, job...)
	if code := cli.New(strings.NewReader(""), &stdout, &stderr).Run(t.Context(), args); code != app.ExitOK {
		t.Fatalf("ended with %d: %s%s", code, &stdout, &stderr)
	}
	_, told, _ := strings.Cut(stdout.String(), "Summary:")
	t.Log(told)
	if !regexp.MustCompile(`2000 rows read, 1[78]\d\d of them changed and written`).MatchString(told) || !strings.Contains(told, "equal: 1 ") {
		t.Error("this is not what was to be seen")
	}
	raw, err := hdfs.New(h.Address) // which sees what a store hides
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	left, err := raw.ReadDir(folder)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range left {
		if entry.Name() != ".Trash" { // which every encryption zone has
			t.Errorf("left behind: %s", entry.Name())
		}
	}
}
