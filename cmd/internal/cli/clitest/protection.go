package clitest

import (
	"cmp"
	"context"
	"net/http"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Protection returns the next of Protections.
func (f *Fake) Protection(context.Context) (p admin.Protection, err error) {
	if len(f.Protections) > 0 {
		p = f.Protections[0]
	}
	if len(f.Protections) > 1 {
		f.Protections = f.Protections[1:]
	}
	return p, f.PlanErr
}

// PlanRestore fails with PlanErr, or else like a control plane of an earlier release.
func (f *Fake) PlanRestore(context.Context, any, any) error {
	return cmp.Or[error](f.PlanErr, &admin.RefusedError{Status: http.StatusNotFound})
}
