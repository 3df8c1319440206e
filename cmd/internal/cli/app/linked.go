package app

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// Addressing returns the flag that selects a cluster in a suggested command.
func (a *App) Addressing(name string, metas []string) string {
	for _, context := range append([]string{a.Client.Context, name, a.Contexts.Current}, a.Contexts.Names()...) {
		if config.Overlap(a.Contexts.Contexts[context].Meta, metas) {
			return "--context " + quote.Word(context)
		}
	}
	return "--meta " + quote.Word(strings.Join(metas, ","))
}

// AtRemote runs ask at another cluster, with the operator's credentials for it, for a limited time.
func (a *App) AtRemote(ctx context.Context, r admin.Remote, within time.Duration, ask func(context.Context, Cluster) error) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	c, err := a.Connect(a.KeysFor(r.Name, r.Meta))
	if err != nil {
		return err
	}
	return errors.Join(ask(ctx, c), c.Close())
}
