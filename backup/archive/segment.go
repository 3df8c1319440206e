package archive

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
)

// NewestFormat is the newest version of segments. Each is written in the lowest version that can describe
// it, so that an older reader stops only where it would go wrong: at a bulk load, at a split, or where
// it could mix histories. One with timelines that is written with a key is also authenticated.
const (
	NewestFormat    = 5
	signedFormat    = 5
	timelinesFormat = 4
	splitsFormat    = 3
	// Format is the newest version for a table that has never been split.
	Format      = loadsFormat
	loadsFormat = 2
	plainFormat = 1
)

const (
	magic       = "PGSUSLOG"
	headerBytes = len(magic)
	// trailerBytes: length of the index, its checksum, magic.
	trailerBytes = 4 + 4 + len(magic)
	// tailBytes is what is read to find the index. A longer one is read in a second step.
	tailBytes = 64 << 10
	// maxIndexBytes bounds an index: manifest.MaxPartitions need a quarter of it.
	maxIndexBytes = 64 << 20
)

// ErrDamaged is wrapped by every error about a segment whose bytes are not what was written.
var ErrDamaged = errors.New("a segment of the log archive is damaged")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// place is that of a record in the log of its partition. The generation of the stream is of no matter here: every one of them has all records.
type place struct {
	Epoch uint32 `json:"epoch"`
	Index uint64 `json:"index"`
	Part  uint32 `json:"part,omitempty"`
}

func placeOf(p stream.Position) place { return place{p.Epoch, p.Index, p.Part} }

func (p place) position() stream.Position {
	return stream.Position{Epoch: p.Epoch, Index: p.Index, Part: p.Part}
}

func (p place) compare(q place) int { return p.position().Compare(q.position()) }

// run is an unbroken row of records of one partition in a segment.
type run struct {
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Bytes     int64  `json:"bytes"`
	CRC32C    uint32 `json:"crc32c"`
	Prev      place  `json:"prev"` // of the record before the first
	Last      place  `json:"last"` // of the last record
	// From is the stamp of the first entry. To is that of the last one that is complete: with all entries up to Last, those up to To are known.
	From hlc.Timestamp `json:"from_micros"`
	To   hlc.Timestamp `json:"to_micros"`
	// Cuts are the barriers in the run, and the releases of cuts that have counted.
	Cuts []cutMark `json:"cuts,omitempty"`
	// Loads is how many bulk loads the run has, whose files have so many bytes.
	Loads     int         `json:"loads,omitempty"`
	LoadBytes int64       `json:"load_bytes,omitempty"`
	Splits    []splitMark `json:"splits,omitempty"`
	// Timelines are those of the log from Prev to Last, none before cluster version 3.
	Timelines stream.Timelines `json:"timelines,omitzero"`

	signed bool // its index is
}

// associated returns the associated data of a run's ciphertext, which ties it to its place.
func (r *run) associated(segment string) string {
	if !r.signed {
		return ""
	}
	return fmt.Sprint(segment, "@", r.Offset)
}

// trail is what the run says about its history.
func (r *run) trail() stream.Trail { return stream.Trail{Timelines: r.Timelines, Index: r.Last.Index} }

// index says what a segment holds.
type index struct {
	Format     int   `json:"format"`
	Table      int32 `json:"table"`
	Partitions int32 `json:"partitions"`
	// KeyID names the key that runs are encrypted with, "" = none.
	KeyID string `json:"key_id,omitempty"`
	Runs  []run  `json:"runs"`
	MAC   string `json:"mac,omitempty"` // see store.Store.Sign

	segmentBytes int64    // the size of a segment that has these runs and this index; set when it is read
	runsAt       int64    // where its runs begin in a shared file
	lists        listUses // set by Indexes, which drop the marks of the runs
}

func (ix *index) runBytes() (sum int64) {
	for i := range ix.Runs {
		sum += ix.Runs[i].Bytes
	}
	return sum
}

// growing is a run that records are added to.
type growing struct {
	run
	data       []byte
	loads      []loadedAt
	partitions int32 // the count after its last record
}

// add takes a record, or says that it does not follow. A hand-over begins a run: what is behind the first record is of one epoch.
func (g *growing) add(r *stream.Record) (follows bool, err error) {
	if len(g.data) > 0 && (placeOf(r.Prev) != g.Last || r.Kind == stream.KindHandOver || !g.trail().Admits(r.Prev.Index, r.Trail())) {
		return false, nil
	}
	at, loads := g.To, []loadedAt(nil)
	switch r.Kind {
	case stream.KindHandOver:
	case stream.KindLoad:
		l, err := loadOf(r)
		if err != nil {
			return false, err
		}
		at, loads = l.At, []loadedAt{l}
	case stream.KindSplit:
		s, err := r.Split()
		if err != nil {
			return false, err
		}
		at, g.partitions = s.At, s.Partitions
		g.Splits = append(g.Splits, splitMark{Place: placeOf(r.Position), At: s.At, Partitions: s.Partitions})
	default:
		h, err := mutation.ParseHeader(r.Body)
		if err != nil {
			return false, fmt.Errorf("record %s: %w", r.Position, err)
		}
		at = h.HLC
	}
	if len(g.data) == 0 {
		g.Partition, g.Prev = r.Partition, placeOf(r.Prev)
	}
	if g.From == 0 { // a hand-over has no stamp
		g.From = at
	}
	if r.Kind == stream.KindCut {
		c, err := r.Cut()
		if err != nil {
			return false, err
		}
		if !c.Released || c.Counted {
			g.Cuts = append(g.Cuts, cutMark{ID: c.ID, Place: placeOf(r.Position), At: c.At, Counted: c.Counted, Partitions: r.Partitions})
		}
	}
	for _, l := range loads {
		g.loads = append(g.loads, l)
		g.Loads++
		g.LoadBytes += l.bytes()
	}
	g.data = binary.BigEndian.AppendUint32(g.data, uint32(stream.HeaderBytes+len(r.Body)))
	g.data = stream.Append(g.data, r)
	g.Timelines = g.Timelines.Join(r.Timelines)
	g.Last = placeOf(r.Position)
	g.To = at
	g.partitions = max(g.partitions, r.Partitions)
	if !r.Last {
		g.To--
	}
	return true, nil
}

// encoded is a segment, in pieces: it may be large.
type encoded [][]byte

// content reads it from the start.
func (e encoded) content() blob.Content {
	return func() (io.ReadCloser, error) {
		var all []io.Reader
		for _, part := range e {
			all = append(all, bytes.NewReader(part))
		}
		return io.NopCloser(io.MultiReader(all...)), nil
	}
}

func (e encoded) bytes() (sum int64) {
	for _, part := range e {
		sum += int64(len(part))
	}
	return sum
}

// encode makes a segment of a node, and names it. It is encrypted with the key of s, and signed if that
// is wanted and possible. It may hold on to the data of the runs.
func encode(s *store.Store, table int32, node uint32, runs []*growing, sign bool) (data encoded, n named, err error) {
	n.from, n.to = spanOfRuns(runs)
	n.name = segmentName(table, node, n.from, n.to)
	sealed, index, err := sealRuns(s, n.name, table, runs, int64(headerBytes), sign)
	if err != nil {
		return nil, n, err
	}
	data = slices.Concat(encoded{[]byte(magic)}, sealed, encoded{index, trailer(index)})
	n.bytes = data.bytes()
	return data, n, nil
}

// spanOfRuns returns the times for the name of a file.
func spanOfRuns(runs []*growing) (from, to hlc.Timestamp) {
	from = hlc.MaxTimestamp
	for _, g := range runs {
		if g.From != 0 {
			from, to = min(from, g.From), max(to, g.To)
		}
	}
	if to == 0 { // nothing but hand-overs
		from = hlc.Of(time.Now())
	}
	return from, max(from, to)
}

// sealRuns returns a table's runs as they are stored from an offset of a file on, and their index.
func sealRuns(s *store.Store, name string, table int32, runs []*growing, offset int64, sign bool) (data encoded, raw []byte, err error) {
	ix := index{Format: plainFormat, Table: table}
	for _, g := range runs {
		ix.Partitions = max(ix.Partitions, g.partitions)
	}
	if sign = sign && s.KeyID() != "" && slices.ContainsFunc(runs, func(g *growing) bool { return !g.Timelines.IsZero() }); sign {
		ix.Format = signedFormat
	}
	for _, g := range runs {
		var sealed []byte
		g.Offset, g.signed = offset, sign
		if sealed, ix.KeyID, err = s.SealFor(g.data, g.associated(name)); err != nil {
			return nil, nil, err
		}
		g.Bytes, g.CRC32C = int64(len(sealed)), crc32.Checksum(sealed, castagnoli)
		data, offset = append(data, sealed), offset+g.Bytes
		ix.add(g.run)
	}
	raw, _ = json.Marshal(&ix) // of numbers
	if sign {
		raw = s.Sign(name, raw)
	}
	return data, raw, nil
}

// add lists a run, and raises the format as far as that needs.
func (ix *index) add(r run) {
	if r.Loads > 0 {
		ix.Format = max(ix.Format, loadsFormat)
	}
	if len(r.Splits) > 0 {
		ix.Format = max(ix.Format, splitsFormat)
	}
	if !r.Timelines.IsZero() {
		ix.Format = max(ix.Format, timelinesFormat)
	}
	r.Cuts = slices.Clone(r.Cuts)
	for i := range r.Cuts {
		if r.Cuts[i].Partitions == ix.Partitions {
			r.Cuts[i].Partitions = 0
		} else {
			ix.Format = max(ix.Format, splitsFormat)
		}
	}
	ix.Runs = append(ix.Runs, r)
}

// trailer is what follows an index.
func trailer(index []byte) []byte { return trailerWith(index, magic) }

func trailerWith(index []byte, magic string) []byte {
	end := binary.BigEndian.AppendUint32(nil, uint32(len(index)))
	end = binary.BigEndian.AppendUint32(end, crc32.Checksum(index, castagnoli))
	return append(end, magic...)
}

// readIndex reads the end of a segment of so many bytes.
func readIndex(ctx context.Context, s *store.Store, name string, size int64) (*index, error) {
	return decodeIndex(s, name, size, func(from, to int64) ([]byte, error) { return readRange(ctx, s.Files(), name, from, to) })
}

// wholeSegment is a segment in memory, or a table's part of a shared file.
type wholeSegment struct {
	*index
	name   string
	data   []byte
	dataAt int64 // the offset of data in the file
}

// stored returns the bytes of one of its runs.
func (w *wholeSegment) stored(r *run) []byte { return w.data[r.Offset-w.dataAt:][:r.Bytes] }

// check compares all runs with their checksums.
func (w *wholeSegment) check(s *store.Store) error {
	for i := range w.Runs {
		if err := w.Runs[i].check(s, w.name, w.stored(&w.Runs[i])); err != nil {
			return err
		}
	}
	return nil
}

// decode finds out whether all runs can be decrypted and decoded.
func (w *wholeSegment) decode(s *store.Store) error {
	for i := range w.Runs {
		if _, err := decodeRun(s, w.name, w.KeyID, &w.Runs[i], w.stored(&w.Runs[i])); err != nil {
			return err
		}
	}
	return nil
}

// readWhole reads a segment in one request, and checks all of its checksums.
func readWhole(ctx context.Context, s *store.Store, segment named) (w wholeSegment, err error) {
	if segment.shared {
		return readMember(ctx, s, segment)
	}
	w.name = segment.name
	if w.data, err = readBytes(ctx, s, segment.name, 0, segment.bytes); err != nil {
		return w, err
	}
	if w.index, err = decodeIndex(s, segment.name, segment.bytes, func(from, to int64) ([]byte, error) { return w.data[from:to], nil }); err != nil {
		return w, err
	}
	return w, w.check(s)
}

// readBytes is readRange for a file whose size was listed.
func readBytes(ctx context.Context, s *store.Store, name string, from, to int64) ([]byte, error) {
	data, err := readRange(ctx, s.Files(), name, from, to)
	if errors.Is(err, fs.ErrInvalid) { // it has become shorter
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return data, err
}

func damagedFile(s *store.Store, name, what string) error {
	return fmt.Errorf("%s/%s: %w: %s", s, name, ErrDamaged, what)
}

func unknownFormat(s *store.Store, name string, format, newest int) error {
	return fmt.Errorf("%s/%s has format %d, and this release reads up to %d: use the release that wrote it, or a newer one", s, name, format, newest)
}

// decodeIndex finds the index of a segment, whose bytes read returns.
func decodeIndex(s *store.Store, name string, size int64, read func(from, to int64) ([]byte, error)) (*index, error) {
	raw, _, err := decodeTrailer(s, name, size, magic, read)
	if err != nil {
		return nil, err
	}
	ix, err := parseIndex(s, name, raw, int64(headerBytes), size-int64(len(raw)+trailerBytes))
	if err != nil {
		return nil, err
	}
	ix.segmentBytes = int64(headerBytes+len(raw)+trailerBytes) + ix.runBytes()
	return ix, nil
}

// decodeTrailer returns the checked JSON at the end of a file, and the bytes before it that were read too.
func decodeTrailer(s *store.Store, name string, size int64, magic string, read func(from, to int64) ([]byte, error)) (raw, before []byte, err error) {
	if size < int64(headerBytes+trailerBytes) {
		return nil, nil, damagedFile(s, name, fmt.Sprintf("it has %d bytes, too few for a segment", size))
	}
	tail, err := read(max(0, size-tailBytes), size)
	if err != nil {
		return nil, nil, err
	}
	trailer := tail[len(tail)-trailerBytes:]
	if string(trailer[8:]) != magic {
		return nil, nil, damagedFile(s, name, "the segment trailer is missing")
	}
	n, sum := int64(binary.BigEndian.Uint32(trailer)), binary.BigEndian.Uint32(trailer[4:])
	end := size - int64(trailerBytes)
	if n > maxIndexBytes || n > end-int64(headerBytes) {
		return nil, nil, damagedFile(s, name, fmt.Sprintf("its index claims an impossible size of %d bytes", n))
	}
	if tail = tail[:len(tail)-trailerBytes]; int64(len(tail)) < n {
		if tail, err = read(end-n, end); err != nil {
			return nil, nil, err
		}
	}
	before, raw = tail[:int64(len(tail))-n], tail[int64(len(tail))-n:]
	if got := crc32.Checksum(raw, castagnoli); got != sum {
		return nil, nil, damagedFile(s, name, fmt.Sprintf("its index has checksum %08x, but %08x is stored", got, sum))
	}
	return raw, before, nil
}

// parseIndex decodes an index whose runs must lie between two offsets.
func parseIndex(s *store.Store, name string, raw []byte, from, to int64) (*index, error) {
	ix := new(index)
	if err := json.Unmarshal(raw, ix); err != nil {
		return nil, damagedFile(s, name, err.Error())
	}
	if ix.Format < plainFormat || ix.Format > NewestFormat {
		return nil, unknownFormat(s, name, ix.Format, NewestFormat)
	}
	if err := ix.authenticate(s, name, raw); err != nil {
		return nil, damagedFile(s, name, err.Error())
	}
	if ix.Partitions < 1 || ix.Partitions > manifest.MaxPartitions {
		return nil, damagedFile(s, name, fmt.Sprintf("its index claims %d partitions", ix.Partitions))
	}
	for _, r := range ix.Runs {
		if r.Partition < 0 || r.Partition >= ix.Partitions || r.Offset < from || r.Offset > to || r.Bytes <= 0 || r.Bytes > to-r.Offset {
			return nil, damagedFile(s, name, fmt.Sprintf("its index places partition %d of %d at %d, with %d bytes", r.Partition, ix.Partitions, r.Offset, r.Bytes))
		}
		if !r.countsFit(ix.Partitions) {
			return nil, damagedFile(s, name, fmt.Sprintf("its index has an impossible partition count for partition %d", r.Partition))
		}
	}
	return ix, nil
}

// authenticate checks the bytes that an index was decoded from.
func (ix *index) authenticate(s *store.Store, name string, raw []byte) error {
	signed, keyID := ix.Format >= signedFormat, ""
	if signed {
		keyID = ix.KeyID
	}
	if signed && keyID == "" || !signed && ix.MAC != "" {
		return errors.New("its authentication was altered")
	}
	err := s.Authenticate(name, keyID, raw)
	unchecked := errors.Is(err, store.ErrNoKey)
	for i := range ix.Runs {
		ix.Runs[i].signed = signed
		if unchecked { // readers then report the missing key
			ix.Runs[i].Cuts = nil
		}
	}
	if unchecked {
		return nil
	}
	return err
}

// countsFit reports whether the counts in a run's marks are possible in a segment of so many partitions.
func (r *run) countsFit(partitions int32) bool {
	return !slices.ContainsFunc(r.Cuts, func(m cutMark) bool { return m.Partitions < 0 || m.Partitions > partitions }) &&
		!slices.ContainsFunc(r.Splits, func(m splitMark) bool { return m.Partitions/2 <= r.Partition || m.Partitions > partitions })
}

func readRange(ctx context.Context, files blob.Store, name string, from, to int64) ([]byte, error) {
	in, err := files.Open(ctx, name, from, to-from)
	if err != nil {
		return nil, err
	}
	data := make([]byte, to-from)
	_, err = io.ReadFull(in, data)
	return data, errors.Join(err, in.Close())
}

// readRun reads the records of a run, in order. They alias one buffer, which is theirs.
func readRun(ctx context.Context, s *store.Store, name, keyID string, r *run) ([]stream.Record, error) {
	data, err := readRange(ctx, s.Files(), name, r.Offset, r.Offset+r.Bytes)
	if err != nil {
		return nil, err
	}
	if err := r.check(s, name, data); err != nil {
		return nil, err
	}
	return decodeRun(s, name, keyID, r, data)
}

func (r *run) damaged(s *store.Store, segment string, err error) error {
	return fmt.Errorf("%s/%s: %w: partition %d: %w", s, segment, ErrDamaged, r.Partition, err)
}

// check compares the stored bytes of a run with its checksum.
func (r *run) check(s *store.Store, segment string, data []byte) error {
	if got := crc32.Checksum(data, castagnoli); got != r.CRC32C {
		return r.damaged(s, segment, fmt.Errorf("its checksum is %08x, the index says %08x", got, r.CRC32C))
	}
	return nil
}

// decodeRun returns the records in the checked bytes of a run. They may alias data.
func decodeRun(s *store.Store, name, keyID string, r *run, data []byte) ([]stream.Record, error) {
	data, err := s.UnsealFor(data, keyID, name, r.associated(name))
	if err != nil {
		return nil, err
	}
	var records []stream.Record
	for rest := bytes.NewBuffer(data); rest.Len() > 0; {
		n := uint32(stream.MaxRecordBytes) + 1
		if rest.Len() >= 4 {
			n = binary.BigEndian.Uint32(rest.Next(4))
		}
		if int64(n) > int64(rest.Len()) {
			return nil, r.damaged(s, name, errors.New("a record extends past the end"))
		}
		record, err := stream.Decode(rest.Next(int(n)))
		if err != nil {
			return nil, r.damaged(s, name, err)
		}
		record.Timelines = r.Timelines.Between(record.Prev.Index, record.Index)
		records = append(records, record)
	}
	return records, nil
}
