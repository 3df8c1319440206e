package hadoop

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/pegasuskv/pegasus/core/blob"
)

// ErrSnapshot is the error of a write to a snapshot.
var ErrSnapshot = fmt.Errorf("%w: %w: it is an HDFS snapshot", fs.ErrPermission, blob.ErrReadOnly)

// meanings are the exceptions of servers that another attempt would not change. All others are worth one.
var meanings = map[string]error{
	"AccessControlException":                fs.ErrPermission,
	"AuthorizationException":                fs.ErrPermission,
	"SnapshotAccessControlException":        ErrSnapshot,
	"FileAlreadyExistsException":            fs.ErrExist,
	"ParentNotDirectoryException":           fs.ErrExist,
	"FileNotFoundException":                 fs.ErrNotExist,
	"HadoopIllegalArgumentException":        fs.ErrInvalid,
	"InvalidPathException":                  fs.ErrInvalid,
	"PathComponentTooLongException":         fs.ErrInvalid,
	"DSQuotaExceededException":              blob.ErrFull,
	"NSQuotaExceededException":              blob.ErrFull,
	"QuotaExceededException":                blob.ErrFull,
	"QuotaByStorageTypeExceededException":   blob.ErrFull,
	"MaxDirectoryItemsExceededException":    blob.ErrFull,
	"RpcNoSuchMethodException":              errors.ErrUnsupported,
	"UnsupportedOperationException":         errors.ErrUnsupported,
	"UnknownCryptoProtocolVersionException": errors.ErrUnsupported,
}

// texts are parts of messages whose exception says nothing.
var texts = map[string]error{
	"encryption zone":                       errors.ErrUnsupported,
	"is less than configured minimum value": fs.ErrInvalid,
}

// Exception gives a server's exception its meaning for package blob, and says whether another attempt may help.
func Exception(class, message string) (err error, again bool) {
	text, _, _ := strings.Cut(message, "\n") // a Java stack follows
	class = class[strings.LastIndexAny(class, ".$")+1:]
	err = fmt.Errorf("%s: %s", class, text)
	if strings.Contains(text, "in safe mode") { // an HA NameNode wraps it in a RetriableException
		return fmt.Errorf("%w: HDFS is in safe mode (see hdfs dfsadmin -safemode get)", blob.ErrReadOnly), true
	}
	meaning := meanings[class]
	for part, m := range texts {
		if strings.Contains(text, part) {
			meaning = m
		}
	}
	if meaning != nil {
		return fmt.Errorf("%w: %w", meaning, err), false
	}
	return err, true
}
