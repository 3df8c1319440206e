package webhdfs

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"
)

const (
	// transferPatience multiplies the timeout for a DataNode, which itself waits over a minute for a silent one.
	transferPatience = 4
	// avoidFor is about how long a NameNode goes on offering a dead DataNode.
	avoidFor = 10 * time.Minute
)

// redirect asks the NameNode which DataNode is to take an operation.
func (c *cluster) redirect(ctx context.Context, method, op, path string, query url.Values) (*url.URL, error) {
	token, err := c.delegationToken(ctx)
	if err != nil {
		return nil, err
	}
	if token != "" {
		query.Set(tokenParameter, token)
	}
	var dead []string
	for address, since := range c.dead.Range {
		if time.Since(since.(time.Time)) < avoidFor {
			dead = append(dead, address.(string))
		}
	}
	if dead != nil {
		query.Set("excludedatanodes", strings.Join(dead, ","))
	}
	r, err := c.ask(ctx, method, op, path, query)
	if err != nil {
		return nil, err
	}
	if r.StatusCode != http.StatusTemporaryRedirect {
		if err = c.refusal(r, token); !lasting(err) {
			c.dead.Clear() // no other may be left
		}
		return nil, err
	}
	to, err := r.Location()
	if err != nil || to.Port() == "" {
		return nil, errors.New("the NameNode redirects to a malformed address")
	}
	if to.Scheme != c.scheme { // W4
		return nil, fmt.Errorf("%w: the NameNode redirects from %s to %s://%s: correct dfs.http.policy, or the proxy before it",
			errors.ErrUnsupported, c.scheme, to.Scheme, to.Host)
	}
	return to, nil
}

// transfer sends a request to a DataNode, which takes one on each connection. The caller closes the
// response's body. content is nil for a read, and is read only by this goroutine.
func (c *cluster) transfer(ctx context.Context, to *url.URL, content io.Reader) (_ *http.Response, err error) {
	conn, err := c.dial(ctx, to)
	if err != nil {
		return nil, fmt.Errorf("DataNode %s: %w", to.Host, err)
	}
	token := to.Query().Get(tokenParameter)
	defer func() {
		if err != nil {
			_ = conn.Close() // an upload stays incomplete
			err = fmt.Errorf("DataNode %s: %w", to.Host, c.explain(err, token))
		}
	}()
	request, want := &http.Request{Method: http.MethodGet, URL: to, Header: http.Header{}, Close: true}, http.StatusOK
	if content != nil {
		request.Method = http.MethodPut
		request.Body = io.NopCloser(content)
		request.ContentLength = -1
		want = http.StatusCreated
		request.Header.Set("Content-Type", "application/octet-stream")
	}
	var stream io.ReadWriter = conn
	if c.scheme == "https" {
		config := c.tls.Clone()
		config.ServerName = to.Hostname()
		secured := tls.Client(conn, config)
		if err := secured.Handshake(); err != nil {
			return nil, err
		}
		stream = secured
	}
	writeErr := request.Write(stream)
	if writeErr != nil && !conn.hungUp { // a DataNode that refuses says why, and hangs up
		return nil, writeErr
	}
	in := bufio.NewReader(stream)
	r, err := http.ReadResponse(in, request)
	if err == nil && r.StatusCode == http.StatusContinue {
		r, err = http.ReadResponse(in, request)
	}
	if err != nil || writeErr != nil && r.StatusCode == want {
		return nil, cmp.Or(writeErr, err)
	}
	if r.StatusCode != want {
		whole, _ := readResponse(r) // the status remains
		return nil, c.refusal(whole, token)
	}
	r.Body = struct {
		io.Reader
		io.Closer
	}{r.Body, conn}
	return r, nil
}

func (c *cluster) dial(ctx context.Context, to *url.URL) (*dataConn, error) {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", to.Host)
	if failed, is := errors.AsType[*net.OpError](err); is && ctx.Err() == nil {
		c.avoid(failed.Addr)
	}
	if err != nil {
		return nil, err
	}
	return &dataConn{Conn: conn, cluster: c, stop: context.AfterFunc(ctx, func() { _ = conn.Close() })}, nil
}

// avoid keeps requests off a DataNode. A NameNode knows it by its IP address, not by its name.
func (c *cluster) avoid(dataNode net.Addr) {
	if tcp, is := dataNode.(*net.TCPAddr); is && tcp.IP.To4() != nil { // a colon would be taken for that of a port
		c.dead.Store(tcp.IP.String(), time.Now())
	}
}

// dataConn is a connection to a DataNode that ends with a context, and gives each read and write a deadline.
type dataConn struct {
	net.Conn
	cluster *cluster
	stop    func() bool
	hungUp  bool // a write has failed before its deadline
}

func (c *dataConn) Read(p []byte) (int, error) { return c.timed(c.Conn.Read, p) }

func (c *dataConn) Write(p []byte) (int, error) {
	n, err := c.timed(c.Conn.Write, p)
	c.hungUp = err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
	return n, err
}

func (c *dataConn) timed(move func([]byte) (int, error), p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(transferPatience * c.cluster.timeout)); err != nil {
		return 0, err
	}
	n, err := move(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.cluster.avoid(c.RemoteAddr())
	}
	return n, err
}

func (c *dataConn) Close() error {
	c.stop()
	_ = c.Conn.Close() // the context may have closed it
	return nil
}
