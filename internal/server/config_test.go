package server

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/services/config"
)

// A key that nothing reads would be a promise that is not kept. The commands beside the server, and the methods of
// the configuration itself, may be who reads it.
//
//suite:norace
func TestEveryKeyIsRead(t *testing.T) {
	var source strings.Builder
	for _, pattern := range []string{
		"*.go", "../services/config/server.go", "descriptors/descriptors.go", "../services/storage/remote/remote.go", "../services/guard/*.go",
		"../../cmd/internal/cli/server/server.go", "../../cmd/internal/cli/server/doctor.go",
	} {
		files, err := filepath.Glob(pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %v", pattern, err)
		}
		for _, file := range files {
			raw, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			source.Write(raw)
		}
	}
	for _, path := range fieldPaths(reflect.TypeOf(config.Server{}), "") {
		read := regexp.MustCompile(`\b(cfg|s)` + regexp.QuoteMeta(path) + `\b`)
		switch section, name, _ := strings.Cut(path[1:], "."); section { // those that are handed on as a whole
		case "Log", "Security":
			read = regexp.MustCompile(`\bcfg\.(` + section + `\.)?` + name + `\b`)
		case "Storage":
			read = regexp.MustCompile(`\b(cfg\.Storage|sizes)\.` + name + `\b`)
		case "HDFS":
			read = regexp.MustCompile(`\bkeys\.` + name + `\b`)
		case "S3":
			read = regexp.MustCompile(`\bs3Keys\.` + name + `\b`)
		}
		if !read.MatchString(source.String()) {
			t.Errorf("nothing reads %s", path)
		}
	}
}

// fieldPaths lists the fields of a struct and of those in it: .Raft.Tick.
func fieldPaths(typ reflect.Type, prefix string) []string {
	var paths []string
	for i := range typ.NumField() {
		field := typ.Field(i)
		path := prefix + "." + field.Name
		if field.Type.Kind() == reflect.Struct {
			paths = append(paths, fieldPaths(field.Type, path)...)
			continue
		}
		paths = append(paths, path)
	}
	return paths
}
