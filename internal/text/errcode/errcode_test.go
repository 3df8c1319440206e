package errcode_test

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/text/errcode"
)

func TestOf(t *testing.T) {
	full := errcode.New(errcode.StorageFull, "full")
	for err, want := range map[error]errcode.Code{
		nil:                            "",
		errors.New("no such bucket"):   errcode.Other,
		fmt.Errorf("upload: %w", full): errcode.StorageFull,
		fmt.Errorf("upload: %w", fs.ErrPermission):                              errcode.PermissionDenied,
		errcode.Errorf(errcode.BaseDamaged, "base: %w", full):                   errcode.BaseDamaged,
		&admin.RefusedError{Message: "refused: no such kind of job"}:            errcode.UnknownJobKind,
		&admin.RefusedError{Message: "reworded", Cause: errcode.UnknownJobKind}: errcode.UnknownJobKind,
	} {
		if got := errcode.Of(err); got != want {
			t.Errorf("%v: %q, want %q", err, got, want)
		}
	}
}

func TestOnlyReportsWithoutACodeAreRead(t *testing.T) {
	const fails = "records are missing; the seed fails: "
	for _, c := range []struct {
		why        string
		sent, want errcode.Code
	}{
		{"the token has expired", "", ""},
		{fails + "the token is missing or wrong", "", errcode.TokenRefused},
		{fails + "the token for cluster a is never sent in plaintext", "", errcode.TokenPlaintext},
		{fails + "no route to host", "", errcode.Other},
		{fails + "there is no table on_existing", errcode.Other, errcode.Other},
		{"reworded", errcode.Splitting, errcode.Splitting},
	} {
		if got := (&admin.LinkReport{Why: c.why, Code: c.sent}).SyncFailure(); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

// These texts are stored, or compared between releases, in place of a code.
func TestTextsThatServeAsCodesStay(t *testing.T) {
	for got, want := range map[string]string{
		stream.ErrDiverged.Error(): "the topic no longer matches the table",
		admin.DiskFull:             "its disk is full",
		admin.NotCreated:           "not created yet",
		admin.OldMembership:        "its replica has not applied the last membership change",
		admin.ResyncDropsDeletes: "before pegasus cluster upgrade finalize, a resync drops the deletes that are not published yet, " +
			"and no later one makes up for that",
	} {
		if got != want {
			t.Errorf("%q must stay %q", got, want)
		}
	}
}
