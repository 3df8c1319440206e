package hadoop

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path"
	"strings"

	"github.com/pegasuskv/pegasus/core/blob"
)

// ViewScheme begins the URL of a folder in a mount table.
const ViewScheme = "viewfs://"

// SplitURL takes SCHEME://USER@AUTHORITY/PATH apart. net/url refuses several hosts with ports.
func SplitURL(address string) (who, authority, root string, err error) {
	address = blob.WithoutPassword(address)
	scheme, rest, _ := strings.Cut(address, "://")
	authority, root, ok := strings.Cut(rest, "/")
	if !ok || root == "" {
		return "", "", "", fmt.Errorf("storage URL %q has no path: use %s://HOST:PORT/PATH", address, scheme)
	}
	if at := strings.LastIndex(authority, "@"); at >= 0 {
		who, authority = authority[:at], authority[at+1:]
	}
	if strings.ContainsAny(root, ":?#%\\") {
		return "", "", "", fmt.Errorf("storage URL %q: the path must not contain any of : ? # %% \\", address)
	}
	if root = path.Clean("/" + root); root == "/" {
		return "", "", "", fmt.Errorf("storage URL %q: name a folder, not the root of HDFS", address)
	}
	return who, authority, root, nil
}

// OSUser is the name of this process's user, or "".
func OSUser() string {
	u, err := user.Current()
	if err != nil {
		return ""
	}
	return u.Username
}

// ErrNoUser is for a process without Kerberos for which User returns "".
var ErrNoUser = errors.New("no HDFS user is configured: name one, or set HADOOP_USER_NAME")

// User returns who asks without Kerberos, given the names in the URL and in the settings.
func User(inURL, configured string) string {
	return cmp.Or(inURL, configured, os.Getenv("HADOOP_USER_NAME"), OSUser())
}
