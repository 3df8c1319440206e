package hdfs

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// How writes and reads keep away from the dead DataNodes that datanodes.go knows.

// amendingConn is a connection to a NameNode that adds fields to calls. The library has no option
// for them, but it sends each call in a single Write. TestDeadDataNodeIsAvoided fails if a new
// version writes differently.
type amendingConn struct {
	net.Conn
	session *session
}

func (c amendingConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(c.session.amended(p))
	return min(n, len(p)), err
}

const (
	callPrefixBytes = 4 // the length of a call, which has two headers and a request, each delimited
	excludeNodes    = 4 // field of AddBlockRequestProto
	lastBlock       = 3 // field of CompleteRequestProto
	opWriteBlock    = 0x50
)

// firstText returns a message's first field: the method of a header, or the path of a request.
func firstText(message []byte) string {
	text, _ := protowire.ConsumeString(message[min(1, len(message)):]) // after a tag of one byte
	return text
}

// amended keeps a new block off dead DataNodes, and names the last block in each call of complete.
// The library names it only in the first, which the NameNode ignores while the block before is not
// reported. Other calls stay as they are.
func (s *session) amended(p []byte) []byte {
	if len(p) < callPrefixBytes || int(binary.BigEndian.Uint32(p)) != len(p)-callPrefixBytes {
		return p
	}
	var parts [3][]byte
	last, at := 0, callPrefixBytes
	for i := range parts {
		part, n := protowire.ConsumeBytes(p[at:])
		if n < 0 {
			return p
		}
		parts[i] = part
		last = at
		at += n
	}
	request := slices.Clone(parts[2])
	if method := firstText(parts[1]); method == "addBlock" {
		for _, info := range s.excluded() {
			request = protowire.AppendBytes(protowire.AppendTag(request, excludeNodes, protowire.BytesType), info)
		}
	} else if block, closing := s.lastBlocks.Load(firstText(request)); closing && method == "complete" {
		data, _ := proto.Marshal(block.(proto.Message)) // it was decoded
		request = protowire.AppendBytes(protowire.AppendTag(request, lastBlock, protowire.BytesType), data)
	}
	out := protowire.AppendBytes(slices.Clone(p[:last]), request)
	binary.BigEndian.PutUint32(out, uint32(len(out)-callPrefixBytes))
	return out
}

// addressOf is where the library dials the DataNode of a DatanodeInfoProto.
func (s *session) addressOf(info protoreflect.Message) string {
	id, host := info.Get(fieldOf(info, "id")).Message(), protoreflect.Name("ipAddr")
	if s.opts.client.UseDatanodeHostname {
		host = "hostName"
	}
	return fmt.Sprintf("%s:%d", id.Get(fieldOf(id, host)).String(), id.Get(fieldOf(id, "xferPort")).Uint())
}

// block returns the LocatedBlockProto that the unit is writing, or nil. The caller holds mu.
func (u *unit) block() protoreflect.Message {
	writer := unexportedField(u.writer, "blockWriter")
	if writer.Kind() != reflect.Pointer || writer.IsNil() {
		return nil
	}
	return writer.Elem().FieldByName("Block").Interface().(proto.Message).ProtoReflect()
}

// pipeline returns the DatanodeInfoProtos of that block. The caller holds mu.
func (u *unit) pipeline() (infos []protoreflect.Message) {
	block := u.block()
	if block == nil {
		return nil
	}
	list := block.Get(fieldOf(block, "locs")).List()
	for i := range list.Len() {
		infos = append(infos, list.Get(i).Message())
	}
	return infos
}

// blame finds the dead DataNodes of a unit that has failed, so that the next attempt excludes them.
// It returns err with the reason. No call of the unit may be running.
func (u *unit) blame(ctx context.Context, err error) error {
	u.mu.Lock()
	infos := u.pipeline()
	u.mu.Unlock()
	var addresses []string
	for _, info := range infos {
		addresses = append(addresses, u.store.session.addressOf(info))
	}
	down := u.store.session.firstDown(ctx, addresses)
	if down == nil {
		return err
	}
	dataNodes.mu.Lock()
	defer dataNodes.mu.Unlock()
	for i, info := range infos {
		u.store.session.node(addresses[i]).info, _ = proto.Marshal(info.Interface()) // it was decoded
	}
	if errors.Is(err, down) {
		return err
	}
	return fmt.Errorf("%w (%v)", err, down)
}

// watchEvery is how long a connection to a DataNode may stand still before its pipeline is probed.
const watchEvery = time.Second

// watchedConn is a connection to a DataNode that fails as soon as it waits for a dead one. A machine
// that loses power resets no connection, and a DataNode waits a minute for the next in its pipeline.
type watchedConn struct {
	net.Conn
	session  *session
	first    string
	pipeline atomic.Pointer[[]string] // set by the first write, which is the whole request

	waiting, moved atomic.Int64 // reads and writes that have not returned, and those that have
	watching       atomic.Bool
	down           atomic.Pointer[error] // why it was closed
}

func (c *watchedConn) Read(p []byte) (int, error) {
	c.begin()
	n, err := c.Conn.Read(p)
	return n, c.end(err)
}

func (c *watchedConn) Write(p []byte) (int, error) {
	if c.pipeline.Load() == nil {
		c.pipeline.Store(new(append(c.session.targetsOf(p), c.first)))
	}
	c.begin()
	n, err := c.Conn.Write(p)
	return n, c.end(err)
}

func (c *watchedConn) begin() {
	c.waiting.Add(1)
	if c.watching.CompareAndSwap(false, true) {
		c.watch()
	}
}

func (c *watchedConn) end(err error) error {
	c.moved.Add(1)
	c.waiting.Add(-1)
	if down := c.down.Load(); err != nil && down != nil {
		return *down
	}
	return err
}

// watch looks at the connection after watchEvery, and again for as long as it is waited for.
func (c *watchedConn) watch() {
	before := c.moved.Load()
	time.AfterFunc(watchEvery, func() {
		if pipeline := c.pipeline.Load(); pipeline != nil && c.waiting.Load() > 0 && c.moved.Load() == before {
			if err := c.session.firstDown(c.session.life, *pipeline); err != nil && c.moved.Load() == before {
				c.down.Store(&err)
				_ = c.Conn.Close()
			}
		}
		c.watching.Store(false)
		if c.waiting.Load() > 0 && c.watching.CompareAndSwap(false, true) {
			c.watch()
		}
	})
}

// targetsOf returns the DataNodes that a request to write a block is passed on to.
func (s *session) targetsOf(request []byte) (addresses []string) {
	const prefixBytes = 3 // the version and the operation
	if len(request) < prefixBytes || request[prefixBytes-1] != opWriteBlock {
		return nil
	}
	body, _ := protowire.ConsumeBytes(request[prefixBytes:])
	op, err := message("OpWriteBlockProto", nil)
	if err != nil || proto.Unmarshal(body, op) != nil {
		return nil
	}
	targets := op.ProtoReflect().Get(fieldOf(op.ProtoReflect(), "targets")).List()
	for i := range targets.Len() {
		addresses = append(addresses, s.addressOf(targets.Get(i).Message()))
	}
	return addresses
}
