package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

func protectedTables(pair *admin.Pair) (names []string) {
	for _, t := range pair.Tables {
		if t.Unprotected == "" {
			names = append(names, t.Name)
		}
	}
	return names
}

func (o *operator) checkOwner(ctx context.Context, site int) error {
	pair, err := o.Control(site).Pair(ctx)
	if err == nil && pair.Refusal != "" {
		return errors.New("the catalog has not followed the writes: " + pair.Refusal)
	}
	return err
}

func (o *operator) checkInStep(ctx context.Context, site int) error {
	pair, err := o.Control(site).Pair(ctx)
	if err == nil && (!pair.InStep || len(protectedTables(pair)) < len(pair.Tables)) {
		pair.Config = nil
		return fmt.Errorf("the catalogs do not converge: %+v", *pair)
	}
	return err
}

// checkCatalogs compares what the sites list, whatever the pair says of itself.
func (o *operator) checkCatalogs(ctx context.Context) error {
	var lists [2][]string
	for site := range lists {
		tables, err1 := o.Control(site).Tables(ctx, false)
		policy, err2 := o.Control(site).Policy(ctx)
		if err := cmp.Or(err1, err2); err != nil {
			return err
		}
		for _, t := range tables {
			lists[site] = append(lists[site], fmt.Sprint("table ", t.Name, t.Envs))
		}
		for _, g := range policy.Grants {
			lists[site] = append(lists[site], "grant of "+g.String())
		}
		for _, t := range policy.Tokens {
			lists[site] = append(lists[site], "token "+t.ID()+" of "+t.Principal)
		}
	}
	for site, list := range lists {
		if i := slices.IndexFunc(list, func(item string) bool { return !slices.Contains(lists[1-site], item) }); i >= 0 {
			return fmt.Errorf("CATALOGS DIFFER: only %s has the %s", twosites.Names[site], list[i])
		}
	}
	return nil
}

// checkSurvival checks that a site accepts the writes of all protected tables, and has the settled one's row.
func (o *operator) checkSurvival(ctx context.Context, site int) error {
	for _, name := range o.protected {
		t, err := admin.TableRoute.At(name).Call(ctx, o.Control(site), nil)
		if err == nil && t.ReadOnly != "" {
			err = errors.New(t.ReadOnly)
		} else if err == nil && name == settledTable(o.round) {
			err = o.checkRow(ctx, site, name)
		}
		if err != nil {
			return fmt.Errorf("PROTECTED TABLE %s has not failed over to %s: %w", name, twosites.Names[site], err)
		}
	}
	return nil
}

// checkRecall recalls a settled table outside the pair, reads it, and drops it again.
func (o *operator) checkRecall(ctx context.Context, standby int, name string) error {
	as := twosites.LocalPrefix + name
	if err := inTurn(
		func() error { return o.Run(ctx, standby, nil, "table", "recall", name, "--as", as) },
		func() error { return o.checkRow(ctx, standby, as) },
	); err != nil {
		return fmt.Errorf("DROPPED TABLE %s cannot be recalled at %s: %w", name, twosites.Names[standby], err)
	}
	return o.Run(ctx, standby, nil, "table", "drop", as, "--hold", "1s", "--yes")
}

// checkRow reads as the site's admin, whom the other site would refuse.
func (o *operator) checkRow(ctx context.Context, site int, table string) error {
	return o.Run(ctx, site, nil, "kv", "get", table, settledKey, "", "--timeout", testenv.Patience.String())
}
