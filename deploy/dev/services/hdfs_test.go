//go:build release

package services

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A NameNode and two DataNodes: they hear one another, and are back after kill -9 of all of them.
func TestHDFS(t *testing.T) {
	start := time.Now()
	h := RunHDFS(t, HDFSOptions{DataNodes: 2, Properties: map[string]string{"dfs.replication": "2"}})
	t.Logf("report: a NameNode and two DataNodes were ready after %v", time.Since(start).Round(100*time.Millisecond))
	ctx, cancel := context.WithTimeout(t.Context(), startLimit)
	defer cancel()

	const admin = "org.apache.hadoop.hdfs.tools.DFSAdmin"
	out, err := h.Java(ctx, admin, "-conf", filepath.Join(h.ConfDir, "core-site.xml"), "-report", "-live")
	if err != nil || !strings.Contains(out, "Live datanodes (2)") {
		t.Errorf("the administrator's report: %q, %v", out, err)
	}
	if err := h.DataNodes[1].Kill(); err != nil {
		t.Fatal(err)
	}
	err = poll(ctx, func() error {
		live, err := h.LiveDataNodes(ctx)
		if err == nil && live < 1 {
			err = errors.New("no live DataNode")
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	for _, d := range h.daemons() {
		if err := d.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	if err := h.Ready(ctx); err == nil || !strings.Contains(err.Error(), "NameNode has ended") {
		t.Errorf("an HDFS that was killed: got %v", err)
	}
	start = time.Now()
	for _, d := range h.daemons() {
		if err := d.Start(); err != nil {
			t.Fatal(err)
		}
	}
	if err := h.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	t.Logf("report: ready %v after a start that followed kill -9 of all", time.Since(start).Round(100*time.Millisecond))
}
