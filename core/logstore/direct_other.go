//go:build !linux

package logstore

import "errors"

func openDirect(string) (directFile, error) { return nil, errors.ErrUnsupported }
