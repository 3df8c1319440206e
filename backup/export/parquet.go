package export

import (
	"context"
	"errors"
	"os"
	"strconv"

	"github.com/parquet-go/parquet-go"

	"github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/exported"
)

// Row is a row of the Parquet files.
type Row struct {
	HashKey   []byte `parquet:"hash_key"`
	SortKey   []byte `parquet:"sort_key"`
	Value     []byte `parquet:"value"`
	ExpiresAt *int64 `parquet:"expires_at,optional,timestamp(millisecond)"` // none: never
	WrittenAt int64  `parquet:"written_at,timestamp(microsecond)"`
	Cluster   int32  `parquet:"cluster"` // where it was written
}

// groupBytes is the size of a row group, about: a reader holds one at a time, and so does the writer.
const groupBytes = 64 << 20

func writeParquet(ctx context.Context, from *rows.Partition, atSeconds uint32, partitions int, file string) (err error) {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	w := parquet.NewGenericWriter[Row](f, parquet.Compression(&parquet.Snappy), parquet.KeyValueMetadata(exported.PartitionsKey, strconv.Itoa(partitions)))
	held := 0
	for stored, err := range from.Rows(ctx, rows.Range{AtSeconds: atSeconds}) {
		if err != nil {
			return err
		}
		row, err := parquetRow(stored)
		if err != nil {
			return err
		}
		if _, err := w.Write([]Row{row}); err != nil {
			return err
		}
		held += len(stored.Key) + len(stored.Value.Data)
		if held >= groupBytes {
			if err := w.Flush(); err != nil {
				return err
			}
			held = 0
		}
	}
	return w.Close()
}

// parquetRow aliases stored.
func parquetRow(stored rows.Row) (Row, error) {
	hashKey, sortKey, err := keys.Split(stored.Key)
	if err != nil {
		return Row{}, err
	}
	row := Row{
		HashKey: hashKey, SortKey: sortKey, Value: stored.Value.Data,
		WrittenAt: int64(stored.Value.Timetag.Timestamp()), Cluster: int32(stored.Value.Timetag.Cluster()),
	}
	if e := stored.Value.ExpireTS; e != 0 {
		ms := (int64(e) + keys.EpochUnixSeconds) * 1000
		row.ExpiresAt = &ms
	}
	return row, nil
}
