package config

import (
	"regexp"
	"strings"

	"github.com/pegasuskv/pegasus/internal/basics/localpath"
)

// pathKey matches the keys whose text names files or directories.
var pathKey = regexp.MustCompile(`_(file|dir)s?$|\.(keytab|credential_cache|kerberos_config)$`)

// expandPaths replaces a leading ~ in the paths among the fields.
func expandPaths(fields []Field) {
	for _, f := range fields {
		switch v := f.value.Interface().(type) {
		case []S3Bucket:
			for i := range v {
				expandPaths(v[i].fields())
			}
		case []string:
			f.expand(v)
		case string:
			paths := []string{v}
			if f.tag.Get("repeat") != "" {
				paths = strings.Split(v, ",")
			}
			f.expand(paths)
			f.value.SetString(strings.Join(paths, ","))
		}
	}
}

func (f Field) expand(paths []string) {
	for i, path := range paths {
		if pathKey.MatchString(f.Key) {
			paths[i] = localpath.Expand(path)
		}
	}
}
