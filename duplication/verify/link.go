package verify

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// Link is one direction of a link: what is received at the target, and how the target is reached.
type Link struct {
	In     *links.InboundConfig
	Table  string // at the target
	Target direct.Options
}

// Compare reaches both clusters and calls Run. Of opts it fills in the sides, OneWay, Prefixes, and Repair if that is wanted.
func (k *Link) Compare(ctx context.Context, opts Options, repair bool) (_ *Report, err error) {
	source, err := direct.Open(ctx, direct.To(&k.In.Source).From(k.Target.Node))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, source.Close()) }()
	target, err := direct.Open(ctx, k.Target)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, target.Close()) }()
	from, err := source.Table(ctx, k.In.SourceTable)
	if err != nil {
		return nil, err
	}
	to, err := target.Table(ctx, k.Table)
	if err != nil {
		return nil, err
	}
	opts.Source, opts.Target = Side{source, from.ID, from.Partitions}, Side{target, to.ID, to.Partitions}
	opts.OneWay, opts.Prefixes = !k.In.Both, k.In.Prefixes()
	if repair {
		opts.Repair = target
	}
	return Run(ctx, opts)
}

// Name is hash key and sort key, for people.
func (d *Difference) Name() string {
	hashKey, sortKey, err := keys.Split(d.Key)
	if err != nil {
		return fmt.Sprintf("%x", d.Key)
	}
	return strconv.QuoteToASCII(string(hashKey)) + " " + strconv.QuoteToASCII(string(sortKey))
}
