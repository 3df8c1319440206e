package redis

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/geo"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/services/gateway"
)

// checkCertificate refuses a certificate that Redis clients would reject, and one that nodes would
// take for one of theirs. clusterCA is the file with the CA of the nodes, or "".
func checkCertificate(files pki.Files, clusterCA string) error {
	chain, err := pki.Certificates(files.CertFile)
	if err != nil {
		return err
	}
	usages := chain[0].ExtKeyUsage
	restricted := len(usages)+len(chain[0].UnknownExtKeyUsage) > 0 && !slices.Contains(usages, x509.ExtKeyUsageAny)
	if restricted && !slices.Contains(usages, x509.ExtKeyUsageServerAuth) {
		return fmt.Errorf("%s is not valid for server authentication, so clients would reject it", files.CertFile)
	}
	if clusterCA == "" {
		return nil
	}
	files.CAFile = clusterCA
	keyring, err := pki.Open(files)
	if err != nil {
		return err
	}
	if keyring.VerifyOwn() == nil {
		return fmt.Errorf("%s is a node's certificate under %s, so its key gives full control of the cluster",
			files.CertFile, clusterCA)
	}
	return nil
}

// checkTables fails if the cluster is down, lacks a table, or has one that cannot be the geo index. A
// secured cluster shows its tables only to a caller with credentials, which a gateway need not have.
func (p *plan) checkTables(ctx context.Context, a *app.App) error {
	if a.Client.Secured() && a.Client.CertFile == "" && a.Client.TokenFile == "" {
		p.Logger.Warn("cannot check the tables without a credential in the context", "table", p.Table,
			"geo_table", p.GeoTable)
		if len(a.Sites) > 0 {
			return nil
		}
		return admin.Reach(ctx, a.Client.Meta, a.Client.Timeout)
	}
	c, err := app.OpenSDK(ctx, a.Rows(a.Client.Timeout, nil))
	if err != nil {
		return err
	}
	defer c.Close()
	for _, name := range p.tables() {
		if _, err := c.Table(ctx, name); err != nil {
			return gateway.ExplainMissingTable(err)
		}
	}
	if p.GeoTable == "" {
		return nil
	}
	index, err := openIndex(ctx, c, p.Table, p.GeoTable)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.Client.Timeout)
	defer cancel()
	sample, err := checkIndex(ctx, c, index, p.GeoTable)
	if _, refused := errors.AsType[*app.CodeError](err); refused {
		return err
	}
	log := p.Logger.With("table", p.Table, "geo_table", p.GeoTable)
	if err != nil { // a missing role or a partition that is down must not keep a gateway from starting
		log.Warn("cannot check the geo index", "error", err)
	} else if sample.Added+sample.Removed > sample.Sound+sample.Corrected {
		log.Warn("the geo index does not match the table: check both names, then run pegasus redis reindex",
			"sampled_missing", sample.Added, "sampled_stale", sample.Removed)
	}
	return nil
}

// openIndex returns the index of a table, with the options that gateways use.
func openIndex(ctx context.Context, c *client.Client, table, geoTable string) (*geo.Index, error) {
	data, err := c.Table(ctx, table)
	if err != nil {
		return nil, gateway.ExplainMissingTable(err)
	}
	cells, err := c.Table(ctx, geoTable)
	if err != nil {
		return nil, gateway.ExplainMissingTable(err)
	}
	return geo.New(data, cells, geo.Options{})
}

// checkIndex looks at the env of the index table and at a few rows of both tables. The error is an
// *app.CodeError if they are unsuitable, and any other if they could not be read.
func checkIndex(ctx context.Context, c *client.Client, index *geo.Index, geoTable string) (geo.Repairs, error) {
	info, envErr := c.TableInfo(ctx, geoTable)
	if seconds, _ := strconv.Atoi(info.Envs["default_ttl"]); seconds > 0 {
		return geo.Repairs{}, app.Preconditionf("table %s has a default_ttl, which would expire rows of the geo index: "+
			"if it is the right table, run pegasus table env unset %[1]s default_ttl", geoTable)
	}
	sample, err := index.Sample(ctx)
	if errors.Is(err, client.ErrInvalid) {
		return sample, app.Preconditionf("%w", err)
	}
	return sample, errors.Join(envErr, err)
}
