package console_test

import (
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestPairCard(t *testing.T) {
	s := degradedSample()
	s.pair = &admin.Pair{PairPart: admin.PairPart{Name: "eu", Remote: "rome"}, Owner: "paris", InStep: true, Tables: []admin.PairTable{{Name: "t"}}}
	api := serve(t, s)
	p := open(t, api.url+"#/links")
	p.see(".card:has(.pair)", "In step", "paris owns the catalog")
	api.change(func() { s.pair.Tables[0].Unprotected, s.pair.PendingRevocations = "it is being linked", 2 })
	p.see(".card:has(.pair)", "Catching up", "t is unprotected", "2 revocations")
}
