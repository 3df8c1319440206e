package hdfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/colinmarc/hdfs/v2"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
)

// permanentError is one that another attempt would not change.
type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

func permanent(err error) error { return permanentError{err} }

// translate gives an error of the library its meaning for the port, and says whether another attempt may help.
func translate(err error) (_ error, again bool) {
	if final, ok := errors.AsType[permanentError](err); ok {
		return final.error, false
	}
	var remote hdfs.Error
	if errors.As(err, &remote) {
		return hadoop.Exception(remote.Exception(), remote.Message())
	}
	// The library replaces some exceptions by these, and loses their text.
	for _, meaning := range []error{fs.ErrExist, fs.ErrNotExist, fs.ErrPermission, fs.ErrInvalid} {
		if named, ok := errors.AsType[*fs.PathError](err); ok && named.Err == meaning {
			return meaning, false
		}
		if errors.Is(err, meaning) {
			return err, false
		}
	}
	if err != nil && err.Error() == "invalid checksum" {
		err = fmt.Errorf("%w: %w", blob.ErrCorrupt, err)
	}
	return err, true
}

// noNamenode reports whether a call has reached no NameNode. The library has no type for that.
func noNamenode(err error) bool {
	return err != nil && strings.HasPrefix(err.Error(), "no available namenodes")
}

// explainFirstCall adds the likely cause to the error of a connection's first call.
func explainFirstCall(err error) error {
	says := func(text string) bool { return err != nil && strings.HasSuffix(err.Error(), text) }
	switch {
	case says("unexpected sequence number"):
		return fmt.Errorf("%w: the NameNode refused the connection; it may require Kerberos", err)
	case says("broken pipe"), says("connection reset by peer"): // its refusal can also overtake the request
		return fmt.Errorf("%w: the NameNode closed the connection; it may require Kerberos, or be stopping", err)
	case says("invalid response from namenode"), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: the server did not answer as a NameNode; for a NameNode's HTTP port, use webhdfs://", err)
	}
	return err
}

// denied adds who was refused, where the library has lost that: whoever reads it is often somebody else, on another machine.
func (r *resolved) denied(err error) error {
	who := r.User
	if r.Kerberos.used() {
		who = r.Kerberos.Principal
	}
	if err != fs.ErrPermission || who == "" {
		return err
	}
	return fmt.Errorf("%w to user %s", err, who)
}
