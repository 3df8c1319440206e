package main

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestGeneratedCodeIsCurrent(t *testing.T) {
	want, err := generate(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile("../../" + output); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s differs from the schema (%v): run go generate ./core/wire", output, err)
	}
}

func TestBadSchemaNamesTheLine(t *testing.T) {
	for _, line := range []string{"1 i32 A", "1: i32", `1: i32 A (omit = "empty")`, "struct B {"} {
		_, err := generate(fstest.MapFS{"schema/a.thrift": {Data: []byte("struct A {\n" + line + "\n}\n")}})
		if err == nil || !strings.Contains(err.Error(), "schema/a.thrift:2") {
			t.Errorf("%s: %v", line, err)
		}
	}
}
