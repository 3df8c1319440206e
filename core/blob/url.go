package blob

import (
	"fmt"
	"strings"
)

// CheckURL says whether an address names remote files.
func CheckURL(url string) error {
	if strings.HasPrefix(url, "file:///") || strings.HasPrefix(url, "hdfs://") || strings.HasPrefix(url, "viewfs://") {
		return nil
	}
	return fmt.Errorf("%q is not a storage URL: use hdfs://HOST:PORT/PATH, viewfs://TABLE/PATH or file:///PATH", url)
}
