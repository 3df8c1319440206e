package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"

	"golang.org/x/tools/go/gcexportdata"
	"golang.org/x/tools/go/packages"
)

// loadAPI returns the packages of the module in dir that are not internal. Commands are among them if they
// export a name: they cannot be imported, but the apidiff command compares them too.
func loadAPI(dir string) (api []*types.Package, _ error) {
	all, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedTypes}, "./...")
	if err != nil {
		return nil, err
	}
	for _, p := range all {
		if len(p.Errors) > 0 {
			return nil, fmt.Errorf("load %s: %w", p.PkgPath, p.Errors[0])
		}
		names := p.Types.Scope().Names()
		if p.Name == "main" {
			names = slices.DeleteFunc(names, func(name string) bool { return !token.IsExported(name) })
		}
		if len(names) > 0 && !strings.Contains(p.PkgPath+"/", "/internal/") {
			api = append(api, p.Types)
		}
	}
	return api, nil
}

// recordAPI stores the API of the module in dir as compressed export data.
func recordAPI(dir, file string) error {
	api, err := loadAPI(dir)
	if err != nil {
		return err
	}
	var data bytes.Buffer
	w := gzip.NewWriter(&data)
	// The empty file set keeps source paths out of the recording.
	if err := errors.Join(gcexportdata.WriteBundle(w, token.NewFileSet(), api), w.Close()); err != nil {
		return err
	}
	return os.WriteFile(file, data.Bytes(), 0o644)
}
