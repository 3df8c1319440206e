package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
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
	Folders                map[string]folder            // by directory
	Messages               [partitions][][]byte         // the values in the Kafka topic
	Headers                [partitions][][]kafka.Header // of Messages, from release 0.3.0 on
	Version2               *version2                    `json:",omitempty"` // nil for a release without it
	Version3               *version3                    `json:",omitempty"`
	Version4               *version4                    `json:",omitempty"`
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

func scan(ctx context.Context, s *harness.Cluster, name string) (rows, error) {
	found := rows{}
	return found, s.Scan(ctx, name, client.ScanOptions{WithTTL: true}, found.put)
}

// eachMessage visits the records in a partition of a Kafka topic.
func eachMessage(ctx context.Context, broker, topic string, partition int, visit func(kafka.Message)) error {
	conn, err := kafka.DialLeader(ctx, "tcp", broker, topic, partition)
	if err != nil {
		return err
	}
	defer conn.Close()
	end, err := conn.ReadLastOffset()
	if err != nil {
		return err
	}
	for next := int64(0); next < end; {
		m, err := conn.ReadMessage(1 << 20)
		if err != nil {
			return err
		}
		visit(m)
		next = m.Offset + 1
	}
	return nil
}

func compare(got, want rows) error {
	for key := range want {
		if got[key] != want[key] {
			return fmt.Errorf("row %s is %q, want %q", key, got[key], want[key])
		}
	}
	if len(got) != len(want) || len(want) == 0 {
		return fmt.Errorf("%d rows, want %d", len(got), len(want))
	}
	return nil
}
