package webhdfs

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/hedge"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
)

const (
	// maxConnections bounds those of a process to one NameNode, for one user.
	maxConnections = 4
	// dialTimeout is how long a server may take to accept a connection.
	dialTimeout = 5 * time.Second
	// maxResponseBytes holds a router's listing of a million entries, which is the limit of a folder by default.
	maxResponseBytes = 512 << 20
	apiPrefix        = "/webhdfs/v1"
)

// cluster is the servers of one HDFS, as one user reaches them. It is safe for concurrent use.
type cluster struct {
	access
	addresses []string
	tls       *tls.Config
	transport *http.Transport // without a client, whose errors quote URLs (W3)
	active    hedge.Memory
	stores    atomic.Int64 // that are open

	cookies sync.Map // the *http.Cookie of each NameNode that has accepted a ticket
	token   delegation
	dead    sync.Map // the time.Time at which a DataNode failed, by its IP address
}

// clusters has an entry for each access that the process has used. It outlives stores, because each job opens one.
var clusters sync.Map

// join returns the cluster of a new store, which calls leave.
func join(a access) *cluster {
	c := &cluster{access: a, addresses: strings.Split(a.nameNodes, ","), tls: a.tlsConfig(), token: delegation{turn: make(chan struct{}, 1)}}
	c.transport = &http.Transport{
		DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext, TLSClientConfig: c.tls.Clone(), TLSHandshakeTimeout: a.timeout,
		MaxConnsPerHost: maxConnections, MaxIdleConnsPerHost: maxConnections,
		IdleConnTimeout: 30 * time.Second, // a NameNode hangs up after a minute
	}
	known, _ := clusters.LoadOrStore(a, c)
	c = known.(*cluster)
	c.stores.Add(1)
	return c
}

func (c *cluster) leave() {
	if c.stores.Add(-1) == 0 {
		c.transport.CloseIdleConnections()
	}
}

// response is a whole answer of a server.
type response struct {
	*http.Response
	body []byte
}

func readResponse(r *http.Response) (response, error) {
	defer r.Body.Close()
	body, err := io.ReadAll(io.LimitReader(r.Body, maxResponseBytes))
	return response{r, body}, err
}

// call makes one attempt at an operation, and decodes its result unless that is nil.
func (c *cluster) call(ctx context.Context, method, op, path string, query url.Values, result any) error {
	r, err := c.ask(ctx, method, op, path, query)
	switch {
	case err != nil:
		return err
	case r.StatusCode != http.StatusOK:
		return c.refusal(r, "")
	case result != nil && json.Unmarshal(r.body, result) != nil:
		return errNotWebHDFS
	}
	return nil
}

var errNotWebHDFS = errors.New("the answer is not one of WebHDFS")

// ask sends an operation to the active NameNode (W2).
func (c *cluster) ask(ctx context.Context, method, op, path string, query url.Values) (response, error) {
	address, err := c.findActive(ctx)
	if err != nil {
		return response{}, err
	}
	all := url.Values{"op": {op}}
	maps.Copy(all, query)
	r, err := c.send(ctx, method, address, apiPrefix+path, all)
	if err != nil {
		return r, fmt.Errorf("NameNode %s: %w", address, err)
	}
	return r, nil
}

// findActive asks the NameNodes, unless one has just answered. The question takes no lock in a NameNode.
func (c *cluster) findActive(ctx context.Context) (string, error) {
	for _, address := range c.addresses {
		if c.active.JustAnswered(address) {
			return address, nil
		}
	}
	address, err := hedge.First(ctx, hedge.List{Addrs: c.addresses, Memory: &c.active}, func(ctx context.Context, address string) (string, error) {
		r, err := c.send(ctx, http.MethodGet, address, "/isActive", url.Values{})
		switch {
		case err != nil || r.StatusCode == http.StatusOK:
		case r.StatusCode == http.StatusMethodNotAllowed:
			err = errors.New("it is a standby or an observer")
		case r.StatusCode == http.StatusNotFound:
			err = fmt.Errorf("%w: it has no page /isActive: name the HTTP port of a current NameNode, not its RPC port or a gateway", errors.ErrUnsupported)
		default:
			err = c.refusal(r, "")
		}
		return address, err
	})
	if err != nil {
		return "", fmt.Errorf("no active NameNode: %w", err)
	}
	return address, nil
}

// send makes a request, and repeats it with a Kerberos ticket if the server asks for one.
func (c *cluster) send(ctx context.Context, method, address, path string, query url.Values) (response, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, c.timeout, fmt.Errorf("no answer within %v", c.timeout))
	defer cancel()
	if !c.kerberos.Used() {
		query.Set("user.name", c.user)
	}
	target := &url.URL{Scheme: c.scheme, Host: address, Path: path, RawQuery: query.Encode()}
	target.RawPath = strings.NewReplacer("+", "%2B", ";", "%3B").Replace(target.EscapedPath()) // these have a meaning to some versions
	request := (&http.Request{Method: method, URL: target, Header: http.Header{}}).WithContext(ctx)
	if cookie, ok := c.cookies.Load(address); ok {
		request.AddCookie(cookie.(*http.Cookie))
	}
	r, err := c.roundTrip(request)
	if err != nil || r.StatusCode != http.StatusUnauthorized {
		return r, err
	}
	return c.negotiate(request)
}

func (c *cluster) roundTrip(request *http.Request) (response, error) {
	r, err := c.transport.RoundTrip(request)
	if err != nil {
		return response{}, c.explain(err, request.URL.Query().Get(tokenParameter))
	}
	return readResponse(r)
}

// explain adds the remedy to an error of TLS, and removes a token from one that quotes a malformed response.
func (c *cluster) explain(err error, token string) error {
	if _, is := errors.AsType[*tls.CertificateVerificationError](err); is {
		return fmt.Errorf("%w: %w: see hdfs.ca_file", fs.ErrPermission, err)
	}
	if text := withoutToken(err.Error(), token); text != err.Error() {
		return errors.New(text)
	}
	return err
}

// refusal is the error of an unexpected response, to a request that may have had a token.
func (c *cluster) refusal(r response, token string) error {
	var body struct {
		RemoteException struct{ Exception, Message string }
	}
	if json.Unmarshal(r.body, &body) != nil || body.RemoteException.Exception == "" {
		return fmt.Errorf("the server answered with HTTP status %d", r.StatusCode)
	}
	class := body.RemoteException.Exception
	if token != "" && (class == "InvalidToken" || class == "SecurityException") {
		c.token.refused(token)
	}
	err, _ := hadoop.Exception(class, withoutToken(body.RemoteException.Message, token))
	return err
}
