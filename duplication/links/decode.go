package links

import (
	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"

	"github.com/pegasuskv/pegasus/internal/basics/yamltext"
)

// typedKeys are the integer, boolean and duration fields. The values of all others are read as written.
var typedKeys = []string{
	"id", "replication_factor", "min_in_sync", "partitions", "system_roots", "secured",
	"cut_every", "fence_timeout", "linger", "retain_time", "verify_every", "resolved",
}

// decodeFile reads the first document into f, and returns the syntax tree of all non-empty documents.
func decodeFile(data []byte, f *File) (*ast.File, error) {
	tree, err := yamltext.Parse(data)
	if err != nil || len(tree.Docs) == 0 {
		return tree, err
	}
	body := tree.Docs[0].Body
	if err := yamltext.Normalize(body, f); err != nil {
		return nil, err
	}
	return tree, yaml.NodeToValue(yamltext.Keep(body, typedKeys...), f, yaml.Strict())
}
