package hdfs

import (
	"encoding/binary"
	"net"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// A data packet starts with the length of its payload (four bytes, which count themselves) and the
// length of its PacketHeaderProto (two bytes).
const (
	payloadLengthBytes = 4
	packetPrefixBytes  = payloadLengthBytes + 2
)

// syncingConn is a connection to a DataNode that makes every block written through it durable.
//
// By default a DataNode acknowledges a block from the page cache. If the block's last packet has the
// syncBlock flag, every DataNode in the pipeline syncs it first. The library has no option for that
// flag, but it sends each packet in a single Write, so it is added here. TestBlocksAreSynced fails if
// a new version of the library writes differently.
type syncingConn struct{ net.Conn }

func (c syncingConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(withSyncFlag(p))
	return min(n, len(p)), err
}

// withSyncFlag sets syncBlock if p is the empty packet that ends a block, and otherwise returns p.
func withSyncFlag(p []byte) []byte {
	if len(p) < packetPrefixBytes || binary.BigEndian.Uint32(p) != payloadLengthBytes ||
		int(binary.BigEndian.Uint16(p[payloadLengthBytes:])) != len(p)-packetPrefixBytes {
		return p
	}
	header, err := message("PacketHeaderProto", nil)
	if err != nil || proto.Unmarshal(p[packetPrefixBytes:], header) != nil {
		return p
	}
	fields := header.ProtoReflect().Descriptor().Fields()
	if !header.ProtoReflect().Get(fields.ByName("lastPacketInBlock")).Bool() { // a heartbeat
		return p
	}
	out := protowire.AppendTag(slices.Clone(p), fields.ByName("syncBlock").Number(), protowire.VarintType)
	out = protowire.AppendVarint(out, protowire.EncodeBool(true))
	binary.BigEndian.PutUint16(out[payloadLengthBytes:], uint16(len(out)-packetPrefixBytes))
	return out
}
