package process

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Files on a real HDFS become a set there: Parquet in a folder, as Spark leaves it, and CSV.
func TestBuildFromHDFS(t *testing.T) {
	testenv.Slow(t)
	server := services.RunHDFS(t, services.HDFSOptions{})
	root := "hdfs://" + server.Address
	files, err := remote.Default().Open(t.Context(), root+"/exports", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	type row struct {
		HashKey string `parquet:"hash_key"`
		Value   []byte `parquet:"value"`
	}
	const rows = 30_000 // of 100 bytes: a column takes several reads
	all := make([]row, rows)
	for i := range all {
		all[i] = row{fmt.Sprintf("user%05d", i), bytes.Repeat([]byte{byte(i), byte(i >> 8)}, 50)}
	}
	var table bytes.Buffer
	if err := parquet.Write(&table, all); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{
		"users/day=1/part-0.snappy.parquet": table.Bytes(), "users/_SUCCESS": nil, "more.csv": []byte("hash_key,value\nlast,x\n"),
	} {
		if _, err := files.Create(t.Context(), name, blob.Bytes(content)); err != nil {
			t.Fatal(err)
		}
	}
	// Only the root of a store can have a space in its name.
	for _, city := range []string{"New York", "Zürich"} {
		folder, err := remote.Default().Open(t.Context(), root+"/my exports/sort_key="+city, nil)
		if err != nil {
			t.Fatal(err)
		}
		_, err = folder.Create(t.Context(), "part-0.csv", blob.Bytes([]byte("hash_key,value\na,x\n")))
		if err = errors.Join(err, folder.Close()); err != nil {
			t.Fatal(err)
		}
	}
	const from = "/my exports/sort_key=New York/"
	if _, err := server.Java(t.Context(), "org.apache.hadoop.fs.FsShell", "-fs", root, "-mv", from+"part-0.csv", from+"rows (1).csv"); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		line string
		code int
		out  string
	}{
		{"build -i ROOT/my␣exports/sort_key=New␣York/rows␣(1).csv --preview", exitOK, `"files": 1`},
		{"build -i ROOT/exports/users -i ROOT/exports/more.csv --table users -p 4 --to ROOT/loads/users", exitOK, fmt.Sprint(rows + 1)},
		{"build -i ROOT/my␣exports --table users -p 4 --to ROOT/loads/cities", exitOK, `"rows": 2`},
		{"build -i ROOT/my␣exports/*York/*.csv --preview", exitOK, `"sort_key": "\"New York\""`},
		{"build -i ROOT/exports/*.csv --preview", exitOK, `"files": 1`},
		{"build -i ROOT/exports/**/*.cs? --preview", exitOK, `"files": 1`},
		{"build -i ROOT/exports/*.tsv --preview", exitPrecondition, "no file matches"},
		{"verify ROOT/loads/users", exitOK, fmt.Sprint(rows + 1)},
		{"build -i ROOT/typo/users.csv --table users -p 4 --to ROOT/loads/none", exitPrecondition, "/typo"},
		{"build -i ROOT/typo/users.csv --table users -p 4 --to ROOT/loads/none", exitPrecondition, "/typo"}, // the first one has not made it
	} {
		args := []string{"bulkload", "-o", "json"}
		for arg := range strings.FieldsSeq(step.line) {
			args = append(args, strings.NewReplacer("ROOT", root, "␣", " ").Replace(arg))
		}
		var out bytes.Buffer
		if code := run(t.Context(), args, &out, &out); code != step.code || !strings.Contains(out.String(), step.out) {
			t.Errorf("%s: code %d, want %d with %q\n%s", step.line, code, step.code, step.out, &out)
		}
	}
}
