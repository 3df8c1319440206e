package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/test/internal/site"
)

// The cluster that writes the fixtures.
const (
	siteName, siteID = "east", 1
	table            = "users"
	partitions       = 2
	topic            = "pegasus." + siteName + "." + table
)

// The entries of fixturesFile, beside the data directory, which is named after the site.
const (
	setDir       = "set"
	plainDir     = "plain" // a backup and a log archive
	encryptedDir = "encrypted"
	keyFile      = "fixture.key"
	contentsFile = "contents.json"
)

// contents is what the release itself served when it wrote each fixture.
type contents struct {
	Set, DataDir, Streamed rows
	Folders                map[string]folder    // by directory
	Messages               [partitions][][]byte // the values in the Kafka topic
}

// folder describes a backup with a log archive.
type folder struct {
	Backup, Archived rows
	At               time.Time // of Archived
}

// rows maps the keys of a table to the hash and expiry of their values.
type rows map[string]string

func rowKey(hashKey, sortKey []byte) string { return fmt.Sprintf("%q %q", hashKey, sortKey) }

func (r rows) put(row client.Row) {
	r[rowKey(row.HashKey, row.SortKey)] = fmt.Sprintf("%.8x expires %d", sha256.Sum256(row.Value), max(row.Expires.Unix(), 0))
}

func withTable(ctx context.Context, s *site.Site, name string, use func(*client.Table) error) error {
	c, err := client.Open(ctx, client.Options{Metas: []string{s.Meta}, Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer c.Close()
	t, err := c.Table(ctx, name)
	if err != nil {
		return err
	}
	return use(t)
}

func scan(ctx context.Context, s *site.Site, name string) (rows, error) {
	found := rows{}
	return found, withTable(ctx, s, name, func(t *client.Table) error {
		for row, err := range t.ScanAll(ctx, client.ScanOptions{WithTTL: true}) {
			if err != nil {
				return err
			}
			found.put(row)
		}
		return nil
	})
}
