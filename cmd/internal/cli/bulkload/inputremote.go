package bulkload

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/pegasuskv/pegasus/bulkload/rowfile"
	"github.com/pegasuskv/pegasus/cmd/internal/remote"
	"github.com/pegasuskv/pegasus/core/blob"
)

type remoteFile struct {
	files blob.Store
	info  blob.Info
}

// addRemote adds the file, folder or pattern at a URL.
func (f *inputFiles) addRemote(ctx context.Context, input string) error {
	scheme, rest, _ := strings.Cut(strings.TrimRight(input, "/"), "://")
	host, location, _ := strings.Cut(rest, "/")
	server := scheme + "://" + host + "/"
	before := len(f.names)
	err := f.addRemotePath(ctx, server, location)
	if errors.Is(err, fs.ErrNotExist) && isPattern(location) {
		var folder string
		var wanted pattern
		if folder, wanted, err = splitPattern(location); err == nil {
			err = f.addRemoteFolder(ctx, server+folder, "", wanted)
		}
	}
	if err == nil && len(f.names) == before {
		return noFiles(input)
	}
	return err
}

func (f *inputFiles) addRemotePath(ctx context.Context, server, location string) error {
	parent, name := path.Split(location)
	if parent == "" || blob.CheckName(name) != nil { // only the root of a store can have any name
		err := f.addRemoteFolder(ctx, server+location+"/", "", nil)
		if errors.Is(err, fs.ErrExist) {
			return unreadableName(server + location)
		}
		return err
	}
	files, err := f.store(ctx, server+parent)
	if err != nil {
		return err
	}
	info, err := files.Stat(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return f.addRemoteFolder(ctx, server+parent, name, nil)
	}
	if err != nil {
		return err
	}
	return f.addRemoteFile(server+parent, files, info)
}

// addRemoteFolder adds the wanted files below a folder of the store at root.
func (f *inputFiles) addRemoteFolder(ctx context.Context, root, folder string, wanted pattern) error {
	files, err := f.store(ctx, root)
	if err != nil {
		return err
	}
next:
	for info, err := range files.List(ctx, folder) {
		if err != nil {
			return err
		}
		elements := strings.Split(strings.TrimPrefix(info.Name, folder+"/"), "/")
		for i, element := range elements {
			if isHidden(element, i < len(elements)-1) {
				if matched, further := wanted.match(elements[:i]); matched || further {
					f.noteHidden(root+path.Join(folder, path.Join(elements[:i]...)), element)
				}
				continue next
			}
		}
		if matched, _ := wanted.match(elements); matched {
			if err := f.addRemoteFile(root, files, info); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *inputFiles) addRemoteFile(root string, files blob.Store, info blob.Info) error {
	name := root + info.Name
	if blob.CheckName(path.Base(name)) != nil {
		return unreadableName(name)
	}
	f.remote[name] = remoteFile{files, info}
	return f.add(name, info.Bytes)
}

func unreadableName(name string) error {
	return fmt.Errorf("%s: a remote file must be in a folder, and its own name can have only letters, digits and "+
		"._-=+@%%: rename it, or pipe it into --input -", name)
}

func (f *inputFiles) store(ctx context.Context, folder string) (blob.Store, error) {
	if files := f.stores[folder]; files != nil {
		return files, nil
	}
	files, err := remote.OpenExisting(ctx, folder, f.hdfs, nil)
	if err == nil {
		f.stores[folder] = files
	}
	return files, err
}

// openRemote reads a file below a folder such as "city=New York", which is not a valid name within
// a store, through a store of its own that has this folder as its root.
func (f *inputFiles) openRemote(ctx context.Context, name string, r remoteFile) (rowfile.File, error) {
	if blob.CheckName(r.info.Name) == nil {
		return remote.OpenFile(ctx, r.files, r.info), nil
	}
	var folder string
	folder, r.info.Name = path.Split(name)
	files, err := remote.OpenExisting(ctx, folder, f.hdfs, nil)
	if err != nil {
		return nil, err
	}
	return fileWithStore{remote.OpenFile(ctx, files, r.info), files}, nil
}

type fileWithStore struct {
	*remote.File
	store blob.Store
}

func (f fileWithStore) Close() error { return errors.Join(f.File.Close(), f.store.Close()) }
