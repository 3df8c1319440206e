package bulkload

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/pegasuskv/pegasus/bulkload/rowfile"
	"github.com/pegasuskv/pegasus/cmd/internal/config"
	"github.com/pegasuskv/pegasus/cmd/internal/remote"
	"github.com/pegasuskv/pegasus/core/blob"
)

// inputFiles are the files whose rows a build takes: of this machine, by their paths, and remote ones, by their addresses.
type inputFiles struct {
	hdfs   config.HDFS
	names  []string
	bytes  int64
	stores map[string]blob.Store // by the address of the folder
	remote map[string]remoteFile // by name
}

type remoteFile struct {
	files blob.Store
	info  blob.Info
}

// findInputs looks for the files that paths and addresses mean. The caller closes them.
func findInputs(ctx context.Context, inputs []string, hdfs config.HDFS) (*inputFiles, error) {
	f := &inputFiles{hdfs: hdfs, stores: map[string]blob.Store{}, remote: map[string]remoteFile{}}
	for _, input := range inputs {
		if err := f.add(ctx, input); err != nil {
			return nil, errors.Join(err, f.close())
		}
	}
	return f, nil
}

func (f *inputFiles) add(ctx context.Context, input string) error {
	if !strings.Contains(input, "://") {
		if info, err := os.Stat(input); err == nil { // else its turn tells
			f.bytes += info.Size()
		}
		f.names = append(f.names, input)
		return nil
	}
	folder, name := path.Split(strings.TrimRight(input, "/"))
	files, err := f.open(ctx, folder)
	if err != nil {
		return err
	}
	info, err := files.Stat(ctx, name)
	if err == nil {
		f.addRemote(folder, files, info)
		return nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return f.addFolder(ctx, folder, files, name)
}

// addFolder adds the files of a folder, as programs leave them there that write in parallel.
func (f *inputFiles) addFolder(ctx context.Context, folder string, files blob.Store, name string) error {
	before := len(f.names)
	for info, err := range files.List(ctx, name) {
		if err != nil {
			return err
		}
		if !strings.Contains(info.Name, "/_") { // such as _SUCCESS
			f.addRemote(folder, files, info)
		}
	}
	if len(f.names) == before {
		return fmt.Errorf("%s%s: %w: it is neither a file nor a folder with files", folder, name, fs.ErrNotExist)
	}
	return nil
}

func (f *inputFiles) addRemote(folder string, files blob.Store, info blob.Info) {
	name := folder + info.Name
	f.remote[name] = remoteFile{files, info}
	f.names, f.bytes = append(f.names, name), f.bytes+info.Bytes
}

func (f *inputFiles) open(ctx context.Context, folder string) (blob.Store, error) {
	if files := f.stores[folder]; files != nil {
		return files, nil
	}
	files, err := remote.OpenExisting(ctx, folder, f.hdfs, nil)
	if err == nil {
		f.stores[folder] = files
	}
	return files, err
}

// openFile implements rowfile.Options.Open.
func (f *inputFiles) openFile(ctx context.Context, name string) (rowfile.File, error) {
	if r, ok := f.remote[name]; ok {
		return remote.OpenFile(ctx, r.files, r.info), nil
	}
	return rowfile.OpenLocal(name)
}

func (f *inputFiles) close() (err error) {
	for _, files := range f.stores {
		err = errors.Join(err, files.Close())
	}
	return err
}
