package blob

import (
	"fmt"
	"regexp"
	"strings"
)

// CheckURL says whether an address names remote files.
func CheckURL(url string) error {
	if strings.HasPrefix(url, "file:///") || strings.HasPrefix(url, "hdfs://") || strings.HasPrefix(url, "viewfs://") {
		return nil
	}
	return fmt.Errorf("%q is not a storage URL: use hdfs://HOST:PORT/PATH, viewfs://TABLE/PATH or file:///PATH",
		WithoutPassword(url))
}

var password = regexp.MustCompile(`^([^/]*//[^/:]*):[^/]*@`)

// WithoutPassword turns SCHEME://USER:PASSWORD@HOST into SCHEME://USER@HOST. No store uses a password
// in its URL, and no message may show one.
func WithoutPassword(url string) string { return password.ReplaceAllString(url, "$1@") }
