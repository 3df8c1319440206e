//go:build release && soak

package feeds

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// startFlink runs the guide's SQL. Its result is that of the first query, if the second has counted
// as many rows.
func startFlink(t *testing.T, broker string) consumer {
	jvm, err := services.FlinkJVM(t.Context())
	testenv.Must(t, err)
	dir, script := t.TempDir(), writeFile(t, "users.sql", recipe(t, "sql", "kafka1.rome:9092", broker))
	args := slices.Concat(jvm[1:], []string{"-Djava.io.tmpdir=" + dir, "testdata/RunSql.java", script, dir})
	process := startProcess(t, "Flink", exec.Command(jvm[0], args...))
	return consumer{"Flink", process, func(context.Context) (map[string]string, error) {
		rows, count := map[string]string{}, -1
		err := eachChange(filepath.Join(dir, "query0.jsonl"), func(c flinkChange) {
			if key, value := c.decoded(); c.Adds {
				rows[key] = value
			} else {
				delete(rows, key)
			}
		})
		if err == nil {
			err = eachChange(filepath.Join(dir, "query1.jsonl"), func(c flinkChange) { count = c.Count })
		}
		if err == nil && count != len(rows) {
			err = fmt.Errorf("it has %d rows, and counts %d", len(rows), count)
		}
		return rows, err
	}}
}

// flinkChange is a line that RunSql.java writes.
type flinkChange struct {
	Adds bool
	flatRow
	Count int `json:"EXPR$0"`
}

func eachChange(file string, apply func(flinkChange)) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	for line := range bytes.Lines(data) {
		var c flinkChange
		if err := json.Unmarshal(line, &c); err != nil { // the last one may be incomplete
			return err
		}
		apply(c)
	}
	return nil
}
