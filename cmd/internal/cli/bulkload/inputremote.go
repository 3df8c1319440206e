package bulkload

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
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
	err := fs.ErrNotExist
	if !strings.Contains(location, "?") { // which no storage URL can have
		err = f.addRemotePath(ctx, server, location)
	}
	if errors.Is(err, fs.ErrNotExist) && isPattern(location) {
		var folder string
		var wanted pattern
		if folder, wanted, err = splitPattern(location); err == nil {
			err = f.addRemoteFolder(ctx, server+folder, wanted)
		}
	}
	if err == nil && len(f.names) == before {
		return noFiles(input)
	}
	return err
}

func (f *inputFiles) addRemotePath(ctx context.Context, server, location string) error {
	parent, name := path.Split(location)
	if parent == "" && (name == "" || !strings.HasPrefix(server, s3.Scheme)) { // a bucket can be opened, the root of HDFS not
		err := f.addRemoteFolder(ctx, strings.TrimSuffix(server+location, "/")+"/", nil)
		if errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("%s is directly in the root folder: move it to another, or pipe it into --input -", server+location)
		}
		return err
	}
	files, err := f.store(ctx, server+parent)
	if errors.Is(err, errors.ErrUnsupported) { // the parent spans the mounts of a ViewFs, which its child may not
		return f.addRemoteFolder(ctx, server+location+"/", nil)
	}
	if err != nil {
		return err
	}
	info, err := files.Stat(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return f.addRemoteFolder(ctx, server+location+"/", nil)
	}
	if err != nil {
		return err
	}
	return f.addRemoteFile(server+parent, files, info)
}

// addRemoteFolder adds the wanted files below a folder.
func (f *inputFiles) addRemoteFolder(ctx context.Context, root string, wanted pattern) error {
	files, err := f.store(ctx, root)
	if err != nil {
		return err
	}
next:
	for info, err := range files.List(ctx, "") {
		if err != nil {
			return err
		}
		elements := strings.Split(info.Name, "/")
		for i, element := range elements {
			if isHidden(element, i < len(elements)-1) {
				if matched, further := wanted.match(elements[:i]); matched || further {
					f.noteHidden(root+path.Join(elements[:i]...), element)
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
	f.remote[name] = remoteFile{files, info}
	return f.add(name, info.Bytes)
}

func (f *inputFiles) store(ctx context.Context, folder string) (blob.Store, error) {
	if files := f.stores[folder]; files != nil {
		return files, nil
	}
	files, err := f.storage.OpenForeign(ctx, folder)
	if err == nil {
		f.stores[folder] = files
	}
	return files, err
}
