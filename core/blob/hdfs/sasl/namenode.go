package sasl

import (
	"encoding/binary"
	"fmt"
	"io"

	krb "github.com/jcmturner/gokrb5/v8/client"
	"google.golang.org/protobuf/encoding/protowire"
)

// preamble opens a connection: protocol version 9, the default service class, and SASL.
const preamble = "hrpc\x09\x00\xdf"

// maxReplyBytes is the default of Hadoop's ipc.maximum.response.length. A NameNode sends each reply
// as one frame, whatever limit the client announces.
const maxReplyBytes = 128 << 20

// Fields and values of RpcRequestHeaderProto, RpcResponseHeaderProto, RpcSaslProto and its SaslAuth.
const (
	requestKind, requestOp, requestCallID, requestClientID = 1, 2, 3, 4
	replyStatus, replyException, replyError                = 2, 4, 5
	saslState, saslToken, saslAuths                        = 2, 3, 4
	authMethod                                             = 1

	kindProtobuf, opFinalPacket, saslCallID = 2, 0, -33
)

// States of an RpcSaslProto.
const (
	stateSuccess = iota
	stateNegotiate
	stateInitiate
	stateChallenge
	stateResponse
	stateWrap
)

// NameNode sends the connection preamble and authenticates to a service principal, such as
// nn/host.example.com. The next thing that the caller writes is the connection context.
// It fails with ErrTooWeak if the server offers less than demanded.
func NameNode(conn io.ReadWriter, client *krb.Client, service string, demanded Levels) (io.ReadWriter, error) {
	method, err := findKerberos(conn)
	if err != nil {
		return nil, err
	}
	context, ticket, err := initiate(client, service)
	if err != nil {
		return nil, err
	}
	request := inState(stateInitiate).withBytes(saslToken, ticket).withBytes(saslAuths, method)
	challenge, err := call(conn, request, stateChallenge)
	if err != nil {
		return nil, fmt.Errorf("present the ticket for %s: %w", service, err)
	}
	return agree(conn, context, challenge.bytes(saslToken), demanded)
}

// findKerberos returns the server's description of its Kerberos method.
func findKerberos(conn io.ReadWriter) ([]byte, error) {
	if _, err := io.WriteString(conn, preamble); err != nil {
		return nil, err
	}
	offer, err := call(conn, inState(stateNegotiate), stateNegotiate, stateSuccess)
	if err != nil {
		return nil, err
	}
	for _, method := range offer.lists[saslAuths] {
		if f, err := parse(method); err == nil && string(f.bytes(authMethod)) == "KERBEROS" {
			return method, nil
		}
	}
	return nil, fmt.Errorf("%w: the server does not offer Kerberos", ErrTooWeak)
}

// agree answers the server's signed offer: one byte of levels, and three for its longest frame.
func agree(conn io.ReadWriter, context *gssLayer, token []byte, demanded Levels) (io.ReadWriter, error) {
	offer, err := context.unwrap(token)
	if err == nil && len(offer) != 4 {
		err = errMalformed
	}
	if err != nil {
		return nil, fmt.Errorf("verify the server's offer of protection: %w", err)
	}
	level, err := demanded.choose(Levels(offer[0]))
	if err != nil {
		return nil, err
	}
	choice := uint32(level) << 24
	if level != Authentication {
		choice |= defaultFrameBytes
	}
	answer, err := context.wrap(nil, binary.BigEndian.AppendUint32(nil, choice))
	if err != nil {
		return nil, err
	}
	if _, err := call(conn, inState(stateResponse).withBytes(saslToken, answer), stateSuccess); err != nil {
		return nil, err
	}
	if level == Authentication {
		return conn, nil
	}
	context.sealed = level == Privacy
	return newStream(conn, rpcLayer{context}, int(binary.BigEndian.Uint32(offer)&0xffffff), maxReplyBytes)
}

func inState(state uint64) message { return message{}.withNumber(saslState, state) }

// call sends one message of the handshake, and reads a reply in one of the given states.
func call(conn io.ReadWriter, request message, states ...uint64) (fields, error) {
	frame := appendRequest(make([]byte, lengthBytes), request)
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-lengthBytes))
	if _, err := conn.Write(frame); err != nil {
		return fields{}, err
	}
	reply, err := readFrame(conn, nil, maxHandshakeBytes)
	if err != nil {
		return fields{}, err
	}
	return parseReply(reply, states...)
}

func appendRequest(frame []byte, request message) []byte {
	header := message{}.withNumber(requestKind, kindProtobuf).withNumber(requestOp, opFinalPacket).
		withNumber(requestCallID, protowire.EncodeZigZag(saslCallID)).withBytes(requestClientID, nil)
	return protowire.AppendBytes(protowire.AppendBytes(frame, header), request)
}

func parseReply(frame []byte, states ...uint64) (fields, error) {
	header, rest, err := parseDelimited(frame)
	if err != nil {
		return fields{}, err
	}
	if header.numbers[replyStatus] != 0 {
		return fields{}, refusal(fmt.Sprintf("%s: %s", header.bytes(replyException), header.bytes(replyError)))
	}
	reply, _, err := parseDelimited(rest)
	if err != nil {
		return fields{}, err
	}
	for _, state := range states {
		if reply.numbers[saslState] == state {
			return reply, nil
		}
	}
	return fields{}, fmt.Errorf("%w: unexpected SASL state %d", errMalformed, reply.numbers[saslState])
}

// rpcLayer puts each token into an RPC message of its own. A reply outside a token is an error.
type rpcLayer struct{ context *gssLayer }

func (l rpcLayer) wrap(frame, content []byte) ([]byte, error) {
	token, err := l.context.wrap(nil, content)
	return appendRequest(frame, inState(stateWrap).withBytes(saslToken, token)), err
}

func (l rpcLayer) unwrap(frame []byte) ([]byte, error) {
	reply, err := parseReply(frame, stateWrap)
	if err != nil {
		return nil, err
	}
	return l.context.unwrap(reply.bytes(saslToken))
}
