package clitest

import (
	"context"
	"errors"
	"net/http"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/salvage"
)

func (f *Fake) LostRanges(context.Context) ([]admin.LostRanges, error) { return nil, nil }

func (f *Fake) DiscardAside(_ context.Context, p admin.Partition) error {
	return f.note("discard-aside %s", p.ID())
}

func (f *Fake) Readable(context.Context, string, *salvage.Query) (*salvage.Answer, error) {
	return nil, errors.ErrUnsupported
}

// VerifyCopies answers like a node of release 0.3.0.
func (f *Fake) VerifyCopies(context.Context, string, []uint32) (admin.VerifiedCopies, error) {
	return admin.VerifiedCopies{}, &admin.RefusedError{Status: http.StatusNotFound}
}
