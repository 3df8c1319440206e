package blob

import (
	"fmt"
	"io/fs"
	"strings"
)

type tooLarge struct {
	file         string
	bytes, limit int64
}

func (e *tooLarge) Error() string {
	return fmt.Sprintf("%s has %d bytes, more than %d", e.file, e.bytes, e.limit)
}

// Limits of names, which every storage can keep.
const (
	maxNameBytes    = 4000
	maxElementBytes = 200
)

// CheckName says whether name can be a file: elements of letters, digits and "._-=+@%", with slashes between them. An element does
// not begin with a dot (those are the adapters' own) and has at most 200 bytes. The error is fs.ErrInvalid.
func CheckName(name string) error {
	if len(name) > maxNameBytes {
		return fmt.Errorf("%w: file name %.80q... has %d bytes, more than %d", fs.ErrInvalid, name, len(name), maxNameBytes)
	}
	for element := range strings.SplitSeq(name, "/") {
		switch {
		case element == "":
			return fmt.Errorf("%w: file name %q is empty, or begins or ends with a slash, or has two in a row", fs.ErrInvalid, name)
		case element[0] == '.':
			return fmt.Errorf("%w: in the file name %q an element begins with a dot", fs.ErrInvalid, name)
		case len(element) > maxElementBytes:
			return fmt.Errorf("%w: in the file name %q an element has more than %d bytes", fs.ErrInvalid, name, maxElementBytes)
		}
		if i := strings.IndexFunc(element, func(r rune) bool { return !allowed(r) }); i >= 0 {
			return fmt.Errorf("%w: file name %q contains %q: use letters, digits and ._-=+@%%", fs.ErrInvalid, name, element[i:])
		}
	}
	return nil
}

// CheckFolder says whether name can be a folder: what CheckName allows, and "" for the store itself.
func CheckFolder(name string) error {
	if name == "" {
		return nil
	}
	return CheckName(name)
}

func allowed(r rune) bool {
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("._-=+@%", r)
}

// CheckRange says whether bytes from offset on lie within a file of size bytes, and returns where they end. Negative bytes stand for
// the rest of the file. The error is fs.ErrInvalid.
func CheckRange(offset, bytes, size int64) (end int64, err error) {
	if bytes < 0 {
		bytes = max(size-offset, 0)
	}
	if offset < 0 || offset > size || bytes > size-offset {
		return 0, fmt.Errorf("%w: %d bytes from %d do not lie within its %d bytes", fs.ErrInvalid, bytes, offset, size)
	}
	return offset + bytes, nil
}
