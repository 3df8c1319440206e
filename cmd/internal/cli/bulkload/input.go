package bulkload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/bulkload/rowfile"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

// inputFiles finds and opens the files of a build: local ones, remote ones and standard input.
type inputFiles struct {
	storage *remote.Storage
	stdin   io.Reader
	scratch string
	spool   bool // standard input is Parquet, which needs random access
	warn    func(message string)

	names  []string
	bytes  int64
	stores map[string]blob.Store // by the URL of the folder
	remote map[string]remoteFile // by name
	warned map[string]bool       // names in notPlainFolders
}

// find adds the files that paths, URLs and patterns stand for. The caller closes f in any case.
func (f *inputFiles) find(ctx context.Context, inputs []string) error {
	f.stores = map[string]blob.Store{}
	f.remote = map[string]remoteFile{}
	f.warned = map[string]bool{}
	for _, input := range inputs {
		var err error
		switch {
		case input == rowfile.Stdin:
			err = f.addStdin()
		case strings.HasPrefix(input, "file:///"):
			err = f.addFileURL(ctx, strings.TrimPrefix(input, fileScheme))
		case strings.Contains(input, "://"):
			err = f.addRemote(ctx, input)
		default:
			err = f.addLocal(ctx, "", input)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return app.WithCode(app.ExitPrecondition, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *inputFiles) add(name string, bytes int64) error {
	if len(f.names) == rowfile.MaxFiles {
		return app.Usagef("there are more than %d input files: build several datasets, or write fewer files",
			rowfile.MaxFiles)
	}
	f.names, f.bytes = append(f.names, name), f.bytes+bytes
	return nil
}

func (f *inputFiles) addStdin() error {
	if slices.Contains(f.names, rowfile.Stdin) {
		return app.Usagef("--input - can be given only once")
	}
	if app.IsTerminal(f.stdin) {
		return app.Usagef("--input - reads standard input, which is a terminal: pipe the rows in")
	}
	return f.add(rowfile.Stdin, 0)
}

const fileScheme = "file://"

// addFileURL takes the path as it is written if that exists, since partition folders contain percent signs.
func (f *inputFiles) addFileURL(ctx context.Context, name string) error {
	dir, base := path.Split(strings.TrimRight(name, "/"))
	for _, spelling := range []string{name, unescaped(dir) + base, unescaped(name)} {
		if _, err := os.Stat(spelling); err == nil {
			return f.addLocal(ctx, fileScheme, spelling)
		}
	}
	return f.addLocal(ctx, fileScheme, name)
}

func unescaped(text string) string {
	if decoded, err := url.PathUnescape(text); err == nil {
		return decoded
	}
	return text
}

// addLocal adds a file, a folder or a pattern. The names start with scheme.
func (f *inputFiles) addLocal(ctx context.Context, scheme, input string) error {
	info, err := os.Stat(input)
	root, wanted := input, pattern(nil)
	switch {
	case err == nil && !info.IsDir():
		return f.add(scheme+input, info.Size())
	case err == nil:
	case isPattern(input):
		if root, wanted, err = splitPattern(input); err != nil {
			return err
		}
	case scheme == "" && filepath.Ext(input) != "": // opening it reports the error
		return f.add(input, 0)
	case errors.Is(err, fs.ErrNotExist):
		return noFiles(scheme + input)
	default:
		return err
	}
	before := len(f.names)
	walk := localWalk{files: f, scheme: scheme, root: root, wanted: wanted}
	if err := walk.visit(ctx, nil, nil); err != nil {
		return err
	}
	if len(f.names) == before {
		return noFiles(scheme + input)
	}
	return nil
}

func noFiles(input string) error {
	if isPattern(path.Base(input)) {
		return fmt.Errorf("%s: %w: no file matches the pattern", input, fs.ErrNotExist)
	}
	return fmt.Errorf("%s: %w: it is neither a file nor a folder with files", input, fs.ErrNotExist)
}

// localWalk adds the wanted files below a folder in the order of their names. It follows symbolic links.
type localWalk struct {
	files        *inputFiles
	scheme, root string
	wanted       pattern
}

func (w localWalk) visit(ctx context.Context, elements []string, parents []fs.FileInfo) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	name := filepath.Join(w.root, filepath.Join(elements...), ".")
	info, err := os.Stat(name)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		if matched, _ := w.wanted.match(elements); !matched || isHidden(info.Name(), false) {
			return nil
		}
		if name == rowfile.Stdin {
			name = "./" + name
		}
		return w.files.add(w.scheme+name, info.Size())
	}
	if slices.ContainsFunc(parents, func(parent fs.FileInfo) bool { return os.SameFile(parent, info) }) {
		return fmt.Errorf("%s is a link to a folder that contains it: remove the link", name)
	}
	entries, err := os.ReadDir(name)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		below := append(slices.Clip(elements), entry.Name())
		if isHidden(entry.Name(), true) {
			w.files.noteHidden(w.scheme+name, entry.Name())
		} else if matched, further := w.wanted.match(below); matched || further {
			if err := w.visit(ctx, below, append(parents, info)); err != nil {
				return err
			}
		}
	}
	return nil
}

// isHidden follows Hadoop and Spark, for which _SUCCESS and .part.crc are not data, but _day=1/ is.
func isHidden(element string, isFolder bool) bool {
	return strings.HasPrefix(element, ".") ||
		strings.HasPrefix(element, "_") && !(isFolder && strings.Contains(element, "="))
}

// notPlainFolders are hidden names which show that the files beside them are not simply the table's rows.
var notPlainFolders = map[string]string{
	"_temporary":      "a job is still writing it, or has failed, so rows may be missing",
	"_spark_metadata": "a streaming query writes it, and files of its failed batches are read too",
	"_delta_log":      "it is a Delta table, and its deleted and replaced rows are read too: export the table first",
	".hoodie":         "it is a Hudi table, and its deleted and replaced rows are read too: export the table first",
}

func (f *inputFiles) noteHidden(folder, element string) {
	if problem, ok := notPlainFolders[element]; ok && !f.warned[element] {
		f.warned[element] = true
		f.warn(fmt.Sprintf("%s has %s: %s", folder, element, problem))
	}
}

// openFile implements rowfile.Options.Open.
func (f *inputFiles) openFile(ctx context.Context, name string) (rowfile.File, error) {
	if name == rowfile.Stdin {
		return openStdin(ctx, f.stdin, f.spool, f.scratch)
	}
	if r, ok := f.remote[name]; ok {
		return remote.OpenFile(ctx, r.files, r.info), nil
	}
	return rowfile.OpenLocal(strings.TrimPrefix(name, fileScheme))
}

func (f *inputFiles) close() (err error) {
	for _, files := range f.stores {
		err = errors.Join(err, files.Close())
	}
	return err
}
