package node

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/errtext"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// Paths of the calls between nodes that carry the streams of other clusters, on the node-to-node listener; see docs/formats/inbound.md.
const (
	PathReceive   = "/internal/v1/inbound/receive"   // bytes: deliveries -> JSON: their results
	PathPositions = "/internal/v1/inbound/positions" // JSON
)

const positionsCall endpoint.Endpoint[positionsQuery, positionsReply] = PathPositions

// Handlers are those of the calls, by path.
func (in *Inbound) Handlers() map[string]http.Handler {
	return map[string]http.Handler{
		PathReceive: transport.HandleBytes(func(ctx context.Context, _ keys.NodeID, body []byte) ([]byte, error) {
			return in.serveReceive(ctx, body)
		}),
		PathPositions: positionsCall.Handler(func(_ context.Context, q *positionsQuery) (*positionsReply, error) {
			return in.servePositions(q), nil
		}),
	}
}

// serveReceive does what another node asks for at the replica here.
func (in *Inbound) serveReceive(ctx context.Context, body []byte) ([]byte, error) {
	target, list, err := parseDeliveries(body)
	if err != nil {
		return nil, &transport.CallError{Status: http.StatusBadRequest, Message: err.Error()}
	}
	results, err := in.receiveHere(ctx, target, list)
	if err != nil {
		if ctx.Err() != nil {
			return nil, &transport.CallError{Status: http.StatusGatewayTimeout, Message: fmt.Sprintf("deliver to partition %s: %v", target, err)}
		}
		results = make([]DeliveryResult, len(list))
		for i := range results {
			results[i].Err = err
		}
	}
	return encodeResults(results)
}

func (in *Inbound) receiveHere(ctx context.Context, target keys.PartitionID, list []Delivery) ([]DeliveryResult, error) {
	select {
	case in.slots <- struct{}{}:
		defer func() { <-in.slots }()
	default:
		return nil, replica.ErrBusy
	}
	here := in.opts.Find(target)
	if here == nil {
		return nil, &replica.NotLeaderError{}
	}
	return receive(ctx, here, list)
}

// receive hands deliveries to a replica, in order, and waits for all that becomes of them. They follow each other in its log: none waits for
// the one before.
func receive(ctx context.Context, r Receiver, list []Delivery) ([]DeliveryResult, error) {
	type answer struct {
		at     int
		result replica.ReceivedResult
	}
	answers := make(chan answer, len(list))
	for i := range list {
		d := &list[i]
		r.Receive(&replica.Received{
			Source: d.Source, From: d.From, To: d.To, Set: d.Set, Closed: d.Closed, Batches: d.Batches, Split: d.Split, Partitions: d.Partitions,
			Trail: stream.Trail{Timelines: d.Timelines, Index: d.To.Index},
			Done:  func(result replica.ReceivedResult) { answers <- answer{i, result} },
		})
	}
	results := make([]DeliveryResult, len(list))
	for range list {
		select {
		case a := <-answers:
			results[a.at] = DeliveryResult(a.result)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return results, nil
}

type positionsQuery struct {
	Targets []keys.PartitionID `json:"targets"`
}

type positionsReply struct {
	Partitions []storedPositions `json:"partitions"` // in the order of Targets
}

type storedPositions struct {
	Stored []stream.Stored `json:"stored,omitempty"`
	Refusal
}

func (in *Inbound) servePositions(q *positionsQuery) *positionsReply {
	reply := &positionsReply{Partitions: make([]storedPositions, len(q.Targets))}
	for i, target := range q.Targets {
		err := error(&replica.NotLeaderError{})
		if here := in.opts.Find(target); here != nil {
			reply.Partitions[i].Stored, err = positionsOf(here)
		}
		reply.Partitions[i].Refusal = refusalOf(err)
	}
	return reply
}

// Refusal is why a replica did not do what it was asked, as another node is told.
type Refusal struct {
	Code  string      `json:"code,omitempty"` // "" = it did
	Error string      `json:"error,omitempty"`
	Node  keys.NodeID `json:"node,omitempty"` // who leads, with the code of *replica.NotLeaderError; 0 = not known
}

const notLeaderCode = "not-leader"

// refusals are the errors that a caller tells apart.
var refusals = map[string]error{
	"busy": replica.ErrBusy, "closed": replica.ErrClosed, "no-lease": replica.ErrNoLease, "not-ready": replica.ErrNotReady,
	"too-large": replica.ErrTooLarge, "aborted": replica.ErrAborted, "unknown-outcome": replica.ErrUnknownOutcome,
	"disk-full": replica.ErrDiskFull, "clock-skew": replica.ErrClockSkew, "not-linked": replica.ErrNotLinked, "unseeded": replica.ErrUnseeded,
	"moved": replica.ErrMoved, "splitting": replica.ErrSplitting,
}

func refusalOf(err error) Refusal {
	var not *replica.NotLeaderError
	switch {
	case err == nil:
		return Refusal{}
	case errors.As(err, &not):
		return Refusal{Code: notLeaderCode, Node: not.Node}
	}
	for code, is := range refusals {
		if errors.Is(err, is) {
			return Refusal{Code: code, Error: err.Error()}
		}
	}
	return Refusal{Code: "failed", Error: err.Error()}
}

func (r *Refusal) err() error {
	switch is := refusals[r.Code]; {
	case r.Code == "":
		return nil
	case r.Code == notLeaderCode:
		return &replica.NotLeaderError{Node: r.Node}
	case is != nil && r.Error == is.Error():
		return is
	case is != nil:
		return errtext.Reword(r.Error, is)
	}
	return errors.New(r.Error)
}

type resultsReply struct {
	Results []resultReply `json:"results"`
}

type resultReply struct {
	Outcome stream.Outcome    `json:"outcome"`
	Stored  stream.Position   `json:"stored"`
	Lost    int               `json:"lost,omitempty"`
	Samples []stream.Conflict `json:"samples,omitempty"`
	Refusal
}

func encodeResults(results []DeliveryResult) ([]byte, error) {
	reply := resultsReply{Results: make([]resultReply, len(results))}
	for i, r := range results {
		reply.Results[i] = resultReply{Outcome: r.Outcome, Stored: r.Stored, Lost: r.Lost, Samples: r.Samples, Refusal: refusalOf(r.Err)}
	}
	return json.Marshal(reply)
}

func parseResults(data []byte, want int) ([]DeliveryResult, error) {
	var reply resultsReply
	if err := json.Unmarshal(data, &reply); err != nil {
		return nil, fmt.Errorf("decode delivery results: %w", err)
	}
	if len(reply.Results) != want {
		return nil, fmt.Errorf("the number of delivery results is %d, want %d", len(reply.Results), want)
	}
	results := make([]DeliveryResult, want)
	for i := range reply.Results {
		r := &reply.Results[i]
		results[i] = DeliveryResult{Outcome: r.Outcome, Stored: r.Stored, Lost: r.Lost, Samples: r.Samples, Err: r.Refusal.err()}
	}
	return results, nil
}

// Of the bytes of deliveries.
const (
	deliveriesMagic   = 0x9A
	deliveriesVersion = 1
	deliveriesHead    = 2 + 4 + 4 + 4
	deliveryHead      = 1 + 1 + 4 + 4 + 2*stream.PositionBytes + 8 + 4
	flagSet           = 1
	flagCounts        = 2 // Split and Partitions follow the entry
	flagTimelines     = 4 // their length and Timelines follow those
	countsBytes       = 4 + 4
)

// appendDeliveries encodes deliveries for one partition.
func appendDeliveries(dst []byte, target keys.PartitionID, list []Delivery) []byte {
	be := binary.BigEndian
	dst = append(dst, deliveriesMagic, deliveriesVersion)
	dst = be.AppendUint32(dst, uint32(target.Table))
	dst = be.AppendUint32(dst, uint32(target.Index))
	dst = be.AppendUint32(dst, uint32(len(list)))
	for i := range list {
		d := &list[i]
		flags := byte(0)
		if d.Set {
			flags = flagSet
		}
		if d.Split != 0 || d.Partitions != 0 {
			flags |= flagCounts
		}
		if !d.Timelines.IsZero() {
			flags |= flagTimelines
		}
		dst = append(dst, flags, d.Source.Cluster)
		dst = be.AppendUint32(dst, uint32(d.Source.Table))
		dst = be.AppendUint32(dst, uint32(d.Source.Partition))
		dst = stream.AppendPosition(stream.AppendPosition(dst, d.From), d.To)
		dst = be.AppendUint64(dst, uint64(d.Closed))
		var b mutation.Builder
		for j := range d.Batches {
			b.Add(&d.Batches[j])
		}
		entry := b.Seal(mutation.KindData, 0, 0, 0)
		dst = be.AppendUint32(dst, uint32(len(entry)))
		dst = append(dst, entry...)
		if flags&flagCounts != 0 {
			dst = be.AppendUint32(be.AppendUint32(dst, uint32(d.Split)), uint32(d.Partitions))
		}
		if timelines := d.Timelines.Bytes(); len(timelines) > 0 {
			dst = append(be.AppendUint32(dst, uint32(len(timelines))), timelines...)
		}
	}
	return dst
}

// parseDeliveries reads what appendDeliveries wrote. Keys and values alias data.
func parseDeliveries(data []byte) (target keys.PartitionID, list []Delivery, err error) {
	be := binary.BigEndian
	switch {
	case len(data) < deliveriesHead || data[0] != deliveriesMagic:
		return target, nil, fmt.Errorf("deliveries: %d bytes in an unknown format", len(data))
	case data[1] != deliveriesVersion:
		return target, nil, fmt.Errorf("deliveries: format version %d, this node reads %d: upgrade all nodes of this cluster to the same version", data[1], deliveriesVersion)
	}
	target = keys.PartitionID{Table: int32(be.Uint32(data[2:])), Index: int32(be.Uint32(data[6:]))}
	count := be.Uint32(data[10:])
	data = data[deliveriesHead:]
	if int64(count)*deliveryHead > int64(len(data)) {
		return target, nil, fmt.Errorf("deliveries: a count of %d does not fit in %d bytes", count, len(data))
	}
	list = make([]Delivery, count)
	for i := range list {
		if data, err = list[i].parse(data); err != nil {
			return target, nil, fmt.Errorf("delivery %d of %d: %w", i+1, count, err)
		}
	}
	if len(data) != 0 {
		return target, nil, fmt.Errorf("deliveries: %d bytes after the last one", len(data))
	}
	return target, list, nil
}

func (d *Delivery) parse(data []byte) (rest []byte, err error) {
	be := binary.BigEndian
	if len(data) < deliveryHead {
		return nil, errors.New("the data is truncated")
	}
	flags := data[0]
	if flags&^(flagSet|flagCounts|flagTimelines) != 0 {
		return nil, fmt.Errorf("unknown flags 0x%02x", data[0])
	}
	*d = Delivery{
		Set:    data[0]&flagSet != 0,
		Source: stream.PartitionOf{Cluster: data[1], Table: int32(be.Uint32(data[2:])), Partition: int32(be.Uint32(data[6:]))},
		From:   stream.ParsePosition(data[10:]), To: stream.ParsePosition(data[10+stream.PositionBytes:]),
		Closed: hlc.Timestamp(be.Uint64(data[10+2*stream.PositionBytes:])),
	}
	size := be.Uint32(data[deliveryHead-4:])
	data = data[deliveryHead:]
	if uint64(size) > uint64(len(data)) {
		return nil, errors.New("the data is truncated")
	}
	var e mutation.Entry
	if err := mutation.Decode(data[:size], &e); err != nil {
		return nil, err
	}
	d.Batches, data = e.Batches, data[size:]
	if flags&flagCounts != 0 {
		if len(data) < countsBytes {
			return nil, errors.New("the data is truncated")
		}
		d.Split = int32(be.Uint32(data))
		d.Partitions = int32(be.Uint32(data[4:]))
		data = data[countsBytes:]
	}
	if flags&flagTimelines == 0 {
		return data, nil
	}
	if len(data) < 4 || uint64(be.Uint32(data)) > uint64(len(data)-4) {
		return nil, errors.New("the data is truncated")
	}
	end := 4 + int(be.Uint32(data))
	d.Timelines, err = stream.DecodeTimelines(data[4:end])
	return data[end:], err
}
