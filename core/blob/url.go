package blob

import (
	"fmt"
	"strings"
)

// CheckURL says whether an address names remote files.
func CheckURL(url string) error {
	if strings.HasPrefix(url, "file:///") || strings.HasPrefix(url, "hdfs://") {
		return nil
	}
	return fmt.Errorf("%q is no address of remote files: use hdfs://HOST:PORT/PATH or file:///PATH", url)
}
