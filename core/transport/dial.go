package transport

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
)

type dialFunc = func(ctx context.Context, addr string) (net.Conn, error)

// dial makes a connection to an address, with TLS when that is on.
func (t *Transport) dial(ctx context.Context, connect dialFunc, addr string) (net.Conn, error) {
	raw, err := t.dialRaw(ctx, connect, addr)
	if err != nil || t.certs == nil {
		return raw, err
	}
	conn, err := t.dialTLS(ctx, raw, addr)
	if _, plain := errors.AsType[tls.RecordHeaderError](err); plain && t.certs.allowsPlaintext() {
		if raw, err = t.dialRaw(ctx, connect, addr); err != nil {
			return nil, err
		}
		return &plaintextConn{raw, t.certs}, nil
	}
	return conn, err
}

func (t *Transport) dialRaw(ctx context.Context, connect dialFunc, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, t.opts.DialTimeout)
	defer cancel()
	raw, err := connect(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	return raw, nil
}

func (t *Transport) dialTLS(ctx context.Context, raw net.Conn, addr string) (net.Conn, error) {
	config, err := t.certs.client(addr)
	if err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	ctx, cancel := context.WithTimeout(ctx, t.opts.HandshakeTimeout)
	defer cancel()
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, certificateRefusal(addr, fmt.Errorf("TLS handshake with %s: %w", addr, err))
	}
	return conn, nil
}

// dialStream makes a connection to a node and takes it through the handshake. What is returned has no deadline.
// flags name headers to set in the handshake.
func (t *Transport) dialStream(ctx context.Context, node keys.NodeID, stream string, flags ...string) (net.Conn, error) {
	addr, ok := t.opts.Resolver.PeerAddr(node)
	if !ok {
		return nil, fmt.Errorf("dial node %d: %w", node, ErrUnknownNode)
	}
	connect := t.opts.Dial
	if stream == snapshotStream {
		connect = t.dialSnapshot
	}
	conn, err := t.dial(ctx, connect, addr)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	err = t.shakeHands(conn, addr, node, stream, flags)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// shakeHands is the dialing side of the handshake.
func (t *Transport) shakeHands(conn net.Conn, addr string, node keys.NodeID, stream string, flags []string) error {
	if err := conn.SetDeadline(time.Now().Add(t.opts.HandshakeTimeout)); err != nil {
		return fmt.Errorf("handshake with node %d at %s: %w", node, addr, err)
	}
	req := t.upgradeRequest(addr, node, stream)
	for _, name := range flags {
		req.Header.Set(name, "1")
	}
	// A node that refuses our certificate says so and closes; then the write may fail first, but the reason is there to be read.
	writeErr := req.Write(conn)
	answer, err := readAnswer(conn, req)
	if err != nil {
		err = fmt.Errorf("handshake with node %d at %s: %w", node, addr, errors.Join(err, writeErr))
		return certificateRefusal(addr, err)
	}
	if refusal := t.judgeAnswer(answer, node); refusal != nil {
		refusal.Addr = addr
		return refusal
	}
	return conn.SetDeadline(time.Time{})
}

func (t *Transport) upgradeRequest(addr string, node keys.NodeID, stream string) *http.Request {
	header := http.Header{"Connection": {"Upgrade"}, "Upgrade": {streamTokenPrefix + stream}}
	t.hello(node).put(header)
	return &http.Request{
		Method: http.MethodGet, URL: &url.URL{Path: streamPathPrefix + stream}, Host: addr,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: header,
	}
}

// readAnswer reads one response and nothing behind it: the stream's other side speaks only when spoken to.
func readAnswer(conn net.Conn, req *http.Request) (*http.Response, error) {
	br := bufio.NewReader(io.LimitReader(conn, maxHeaderBytes+maxRefusalBytes))
	answer, err := http.ReadResponse(br, req)
	if err != nil {
		return nil, err
	}
	if answer.StatusCode == http.StatusSwitchingProtocols && br.Buffered() > 0 {
		return nil, fmt.Errorf("%w: %d unexpected bytes after the handshake", ErrCorrupt, br.Buffered())
	}
	return answer, nil
}

func (t *Transport) judgeAnswer(answer *http.Response, node keys.NodeID) *RefusedError {
	if answer.StatusCode == http.StatusSwitchingProtocols {
		h, refusal := readHello(answer.Header)
		if refusal != nil {
			return refusal
		}
		return t.checkAnswer(h, node)
	}
	p := readProblem(answer.Body, maxRefusalBytes)
	if p.Reason == "" {
		p.Reason = ReasonProtocol
		p.Error = answer.Status + ": " + p.Error
	}
	return &RefusedError{Reason: p.Reason, Message: p.Error}
}
