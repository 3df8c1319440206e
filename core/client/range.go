package client

import "context"

// deleteChunk is the maximum number of rows that DeleteRange deletes in one request.
const deleteChunk = 200

// DeleteRange deletes the rows of hashKey whose sort keys are in r, and returns their number.
//
// DeleteRange is not atomic: it scans the sort keys and deletes up to 200 rows per request. Rows
// written concurrently may or may not be deleted. After an error, the count covers the requests
// that succeeded. If ctx has no deadline, [Options.Timeout] applies to each request.
func (t *Table) DeleteRange(ctx context.Context, hashKey []byte, r SortKeyRange) (int64, error) {
	deleted := int64(0)
	var chunk [][]byte
	flush := func() error {
		if len(chunk) == 0 {
			return nil
		}
		if err := t.MultiDelete(ctx, hashKey, chunk); err != nil {
			return err
		}
		deleted += int64(len(chunk))
		chunk = chunk[:0]
		return nil
	}
	size := 0
	for row, err := range t.Scan(ctx, hashKey, r, ScanOptions{NoValues: true}) {
		if err != nil {
			return deleted, err
		}
		chunk = append(chunk, row.SortKey)
		size += len(row.SortKey)
		if len(chunk) == deleteChunk || size > batchBytes {
			size = 0
			if err := flush(); err != nil {
				return deleted, err
			}
		}
	}
	err := flush() // before deleted is read
	return deleted, err
}

// DeleteHashKey deletes all rows of hashKey. Like [Table.DeleteRange], it is not atomic.
func (t *Table) DeleteHashKey(ctx context.Context, hashKey []byte) (int64, error) {
	return t.DeleteRange(ctx, hashKey, SortKeyRange{})
}
