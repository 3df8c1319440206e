// Data RPCs: what a node answers about the rows of one partition.

// KeyRequest is the argument of GET, REMOVE and TTL (an encoded key) and of SORTKEY_COUNT (a hash key). On the wire it is a bare blob.
struct KeyRequest {
  0: blob Key
}

// ClearScannerRequest is the argument of CLEAR_SCANNER, a bare i64. It is never answered.
struct ClearScannerRequest {
  0: i64 ContextID
}

// UpdateRequest is the argument of PUT. Key is an encoded key.
struct UpdateRequest {
  1: blob Key
  2: blob Value
  3: i32 ExpireTSSeconds // seconds since 2016-01-01T00:00:00Z, unsigned; 0 = never
  100: bool WithVersion (omit = "zero") // asks for UpdateResponse.Version
}

// UpdateResponse answers PUT, REMOVE and MULTI_PUT.
struct UpdateResponse {
  1: i32 Error
  2: i32 AppID
  3: i32 PartitionIndex
  4: i64 Decree
  5: string Server // host:port, for information only
  100: i64 Version (omit = "zero") // of the row that PUT has written, as in VersionResponse; 0 from releases up to 0.4.0
}

// KeyValue is one row. Key is a sort key in MULTI_PUT and MULTI_GET, an encoded key in scans.
struct KeyValue {
  1: blob Key
  2: blob Value
  3: optional i32 ExpireTSSeconds // only in a scan that asked for it
}

// MultiPutRequest is the argument of MULTI_PUT.
struct MultiPutRequest {
  1: blob HashKey
  2: list<KeyValue> KVs // keys are sort keys; the last of equal ones wins
  3: i32 ExpireTSSeconds // of every row
}

// MultiRemoveRequest is the argument of MULTI_REMOVE.
struct MultiRemoveRequest {
  1: blob HashKey
  2: list<blob> SortKeys
  3: i64 MaxCount // obsolete, ignored
}

// MultiRemoveResponse answers MULTI_REMOVE. Count is the number of sort keys asked for, whether they existed or not.
struct MultiRemoveResponse {
  1: i32 Error
  2: i64 Count
  3: i32 AppID
  4: i32 PartitionIndex
  5: i64 Decree
  6: string Server
}

// IncrRequest is the argument of INCR. Key is an encoded key.
struct IncrRequest {
  1: blob Key
  2: i64 Increment
  3: i32 ExpireTSSeconds // 0 keeps the stored expiry, below 0 clears it
  100: bool Decimal (omit = "zero") // a stored value must be written as INCR writes its sums
  101: bool WithVersion (omit = "zero") // asks for IncrResponse.Version
}

// IncrResponse answers INCR. On an overflow NewValue is the old value.
struct IncrResponse {
  1: i32 Error
  2: i64 NewValue
  3: i32 AppID
  4: i32 PartitionIndex
  5: i64 Decree
  6: string Server
  100: string Share (omit = "zero") // what INCR_SHARE has appended to the sort key
  101: i64 Version (omit = "zero") // as in UpdateResponse
}

// CheckAndSetRequest is the argument of CHECK_AND_SET.
struct CheckAndSetRequest {
  1: blob HashKey
  2: blob CheckSortKey
  3: CheckType CheckType
  4: blob CheckOperand
  5: bool SetDiffSortKey // false: the row that was checked is set, and SetSortKey is ignored
  6: blob SetSortKey
  7: blob SetValue
  8: i32 SetExpireTSSeconds
  9: bool ReturnCheckValue
}

// CheckAndSetResponse answers CHECK_AND_SET. CheckValue is the value before the write.
struct CheckAndSetResponse {
  1: i32 Error
  2: bool CheckValueReturned
  3: bool CheckValueExist
  4: blob CheckValue
  5: i32 AppID
  6: i32 PartitionIndex
  7: i64 Decree
  8: string Server
}

// Mutate is one change of a CHECK_AND_MUTATE.
struct Mutate {
  1: MutateOperation Operation
  2: blob SortKey
  3: blob Value // empty for a delete
  4: i32 SetExpireTSSeconds
}

// CheckAndMutateRequest is the argument of CHECK_AND_MUTATE.
struct CheckAndMutateRequest {
  1: blob HashKey
  2: blob CheckSortKey
  3: CheckType CheckType
  4: blob CheckOperand
  5: list<Mutate> MutateList // applied in order, atomically
  6: bool ReturnCheckValue
}

// CheckAndMutateResponse answers CHECK_AND_MUTATE. CheckValue is the value before the write.
struct CheckAndMutateResponse {
  1: i32 Error
  2: bool CheckValueReturned
  3: bool CheckValueExist
  4: blob CheckValue
  5: i32 AppID
  6: i32 PartitionIndex
  7: i64 Decree
  8: string Server
}

// ReadResponse answers GET.
struct ReadResponse {
  1: i32 Error
  2: blob Value
  3: i32 AppID
  4: i32 PartitionIndex
  6: string Server
}

// TTLResponse answers TTL. TTLSeconds is -1 for a row that never expires.
struct TTLResponse {
  1: i32 Error
  2: i32 TTLSeconds
  3: i32 AppID
  4: i32 PartitionIndex
  6: string Server
}

// CountResponse answers SORTKEY_COUNT. Count is -1 when the time limit stopped the count.
struct CountResponse {
  1: i32 Error
  2: i64 Count
  3: i32 AppID
  4: i32 PartitionIndex
  6: string Server
}

// MultiGetRequest is the argument of MULTI_GET: a point form where SortKeys is not empty, else a range form.
struct MultiGetRequest {
  1: blob HashKey
  2: list<blob> SortKeys
  3: i32 MaxKVCount // <= 0: only the server's own limit
  4: i32 MaxKVSize // bytes; <= 0: no limit
  5: bool NoValue
  6: blob StartSortKey
  7: blob StopSortKey // empty: to the end of the hash key
  8: bool StartInclusive
  9: bool StopInclusive
  10: FilterType SortKeyFilterType
  11: blob SortKeyFilterPattern
  12: bool Reverse
}

// MultiGetResponse answers MULTI_GET. Keys are sort keys.
struct MultiGetResponse {
  1: i32 Error
  2: list<KeyValue> KVs
  3: i32 AppID
  4: i32 PartitionIndex
  6: string Server
  100: string Resume (omit = "zero") // of an incomplete range without rows: the next encoded key
}

// FullKey is one key of a BATCH_GET.
struct FullKey {
  1: blob HashKey
  2: blob SortKey
}

// BatchGetRequest is the argument of BATCH_GET.
struct BatchGetRequest {
  1: list<FullKey> Keys
}

// FullData is one row that a BATCH_GET found.
struct FullData {
  1: blob HashKey
  2: blob SortKey
  3: blob Value
}

// BatchGetResponse answers BATCH_GET: the rows found, in the order asked for.
struct BatchGetResponse {
  1: i32 Error
  2: list<FullData> Data
  3: i32 AppID
  4: i32 PartitionIndex
  6: string Server
}

// GetScannerRequest is the argument of GET_SCANNER. Start and stop are encoded keys.
struct GetScannerRequest {
  1: blob StartKey
  2: blob StopKey
  3: bool StartInclusive
  4: bool StopInclusive
  5: i32 BatchSize
  6: bool NoValue
  7: FilterType HashKeyFilterType
  8: blob HashKeyFilterPattern
  9: FilterType SortKeyFilterType
  10: blob SortKeyFilterPattern
  11: optional bool ValidatePartitionHash // nil = true
  12: bool ReturnExpireTS (omit = "zero")
  13: bool FullScan (omit = "zero")
  14: bool OnlyReturnCount (omit = "zero")
  100: bool FirstRows (omit = "zero") // only the first row of each hash key
}

// ScanRequest is the argument of SCAN.
struct ScanRequest {
  1: i64 ContextID
}

// ScanResponse answers GET_SCANNER and SCAN. Keys are encoded keys.
struct ScanResponse {
  1: i32 Error
  2: list<KeyValue> KVs
  3: i64 ContextID // >= 0: more to come; ScanCompleted: the end
  4: i32 AppID
  5: i32 PartitionIndex
  6: string Server
  7: optional i32 KVCount // only where only the count was asked for
}

// VersionResponse answers GET_VERSION, and SWAP. If that has failed, it has the row that was found.
// Otherwise Version is that of the row that was written, or 0 from releases up to 0.4.0.
struct VersionResponse {
  1: i32 Error
  2: i64 Version // changes with every write; 0 = no row
  3: blob Value
  4: i32 ExpireTSSeconds
  5: i64 NowMicros // since 1970, by the leader's clock
}

// SwapRequest is the argument of SWAP, which changes a row if it still has a version.
struct SwapRequest {
  1: blob HashKey
  2: blob SortKey
  3: i64 Version
  4: Mutate Change // its SortKey is ignored
  5: i64 Ticket // if not 0, a failure reserves the next write to the hash key for this ticket
  6: bool GiveUp // only ends the ticket's reservation
}

// SelectRequest is the argument of SELECT, which reads rows of one hash key.
struct SelectRequest {
  1: blob HashKey
  2: list<blob> SortKeys // rows to read
  3: i32 First // so many of the first rows are read too
  4: bool NoValues // of those first rows, unless SortKeys names them
  5: bool UntilPermanent // the first rows end once a row without an expiry was read, even a named one
  6: bool Expiries // after the first rows, as many again are read of those whose expiry differs from that of the last first row
}

// SelectedRow is a row that SELECT has found.
struct SelectedRow {
  1: blob SortKey
  2: blob Value
  3: i32 ExpireTSSeconds
  4: bool HasValue
}

// SelectResponse answers SELECT.
struct SelectResponse {
  1: i32 Error
  2: list<SelectedRow> Rows // ascending
  3: bool More // the hash key may have other rows
  4: i64 Version // changes with the above, and with each write to a row whose value was read
  5: i64 NowMicros // since 1970, by the leader's clock
  6: bool AllExpiries // the request had Expiries, and every other row expires with the last first row
  7: i32 DefaultTTLSeconds // of the table
  8: i32 ClusterVersion // 0 from releases up to 0.4.0
}

// SwapRowsRequest is the argument of SWAP_ROWS, which changes rows if a SELECT still gives a version.
struct SwapRowsRequest {
  1: SelectRequest Select
  2: i64 Version
  3: list<Mutate> Changes
  4: i64 Ticket // as in SwapRequest
  5: list<Mutate> Renewals // rows that keep their values, and only get SetExpireTSSeconds
  6: blob Chosen // bit i%8 of byte i/8 chooses row i of the SELECT's answer. It needs cluster version 5
  7: Mutate OfChosen // deletes the chosen rows, or renews them; its SortKey and Value are ignored
}

// PageRequest is the argument of SCAN_PAGE.
struct PageRequest {
  1: GetScannerRequest Scan
  2: i64 Bookmark // of the previous page; 0, or one that the node has lost, starts at the beginning
  3: bool ByKey (omit = "zero") // asks for Next instead of a bookmark; releases up to 0.4.0 give a bookmark
  4: i32 MaxBytes (omit = "zero") // of keys and values end the page; releases up to 0.4.0 may return more
}

// PageResponse answers SCAN_PAGE. Keys are encoded keys.
struct PageResponse {
  1: i32 Error
  2: list<KeyValue> KVs
  3: i64 Bookmark // below 2^40; 0 without Next = the end
  4: string Next (omit = "zero") // the first encoded key that was not looked at
}
