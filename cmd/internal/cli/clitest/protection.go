package clitest

import (
	"context"
	"errors"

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
	return p, f.fail
}

// PlanRestore fails as with a control plane of an earlier release, so the command plans by itself.
func (f *Fake) PlanRestore(context.Context, any, any) error { return errors.ErrUnsupported }
