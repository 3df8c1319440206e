package webhdfs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jcmturner/gokrb5/v8/spnego"

	"github.com/pegasuskv/pegasus/internal/basics/redact"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
)

// negotiate repeats a request with a ticket. The NameNode answers with a cookie that lasts for hours,
// so no login is kept.
func (c *cluster) negotiate(request *http.Request) (response, error) {
	if !c.kerberos.Used() {
		return response{}, fmt.Errorf("%w: it requires Kerberos: name a keytab with its principal, or a credential cache", fs.ErrPermission)
	}
	ctx, address := request.Context(), request.URL.Host
	request = request.Clone(ctx)
	request.Header.Del("Cookie")
	service := hadoop.ServicePrincipal("HTTP/_HOST", address)
	done := make(chan error, 1)
	go func() { // the library takes no context, and has timeouts of its own
		login, err := c.kerberos.Login()
		if err == nil {
			err = spnego.SetSPNEGOHeader(login, request, service)
			login.Destroy()
		}
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil { // a missing keytab must not pass for a missing file in HDFS
			return response{}, fmt.Errorf("get a Kerberos ticket for %s: %v", service, err)
		}
	case <-ctx.Done():
		return response{}, context.Cause(ctx)
	}
	r, err := c.roundTrip(request)
	if err != nil {
		return r, err
	}
	if r.StatusCode == http.StatusUnauthorized {
		return r, fmt.Errorf("it refused the Kerberos ticket for %s: compare the clocks, and that name with its keytab", service)
	}
	for _, cookie := range r.Cookies() {
		if cookie.Name == "hadoop.auth" && cookie.Value != "" {
			c.cookies.Store(address, cookie)
		}
	}
	return r, nil
}

const (
	tokenParameter = "delegation"
	// tokenUse is how long a token is used. It is valid for a day by default, and the NameNode stores it for as long.
	tokenUse = time.Hour
	// tokenSpreads is how long an observer, which DataNodes may ask first, gets to learn of a token.
	tokenSpreads = 10 * time.Second
)

// delegation is the token with which DataNodes act for the user.
type delegation struct {
	turn    chan struct{} // has an element while a token is fetched
	current atomic.Pointer[token]
}

type token struct {
	URLString string
	fetched   time.Time
}

// refused forgets a token, unless it is so new that a newer one would be refused too.
func (d *delegation) refused(text string) {
	if t := d.current.Load(); t != nil && t.URLString == text && time.Since(t.fetched) > tokenSpreads {
		d.current.CompareAndSwap(t, nil)
	}
}

// delegationToken returns "" without Kerberos.
func (c *cluster) delegationToken(ctx context.Context) (string, error) {
	if !c.kerberos.Used() {
		return "", nil
	}
	select {
	case c.token.turn <- struct{}{}:
		defer func() { <-c.token.turn }()
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
	if t := c.token.current.Load(); t != nil && time.Since(t.fetched) < tokenUse {
		return t.URLString, nil
	}
	var result struct{ Token token }
	if err := c.call(ctx, http.MethodGet, "GETDELEGATIONTOKEN", "/", nil, &result); err != nil {
		return "", err
	}
	if result.Token.URLString == "" {
		return "", fmt.Errorf("%w: the NameNode does not offer Kerberos: remove the keytab or credential cache", errors.ErrUnsupported)
	}
	result.Token.fetched = time.Now()
	c.token.current.Store(&result.Token)
	return result.Token.URLString, nil
}

// withoutToken removes a token, and any other in a URL, from what a server has said (W3).
func withoutToken(text, token string) string {
	if token != "" {
		text = strings.ReplaceAll(text, token, redact.Mark)
	}
	return redact.Secrets(text)
}
