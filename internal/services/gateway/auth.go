package gateway

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"strings"

	"github.com/pegasuskv/pegasus/core/client"
)

const (
	defaultUser = "default"

	errWrongPassword = redisError("WRONGPASS invalid username-password pair or user is disabled.")
	errNoPassword    = redisError("ERR AUTH <password> called without any password configured for the default user. " +
		"Are you sure your configuration is correct?")
	errNoToken = redisError("WRONGPASS the password must be a token of the cluster: see pegasus security token create")
)

func auth(ctx context.Context, c *call) error {
	g := c.session.gateway
	c.ok()
	switch {
	case len(c.args) > 2:
		return errSyntax
	case len(c.args) == 2:
		return c.session.authenticate(ctx, string(c.args[0]), string(c.args[1]))
	case g.logins == nil && g.opts.Password == "":
		return errNoPassword
	}
	return c.session.authenticate(ctx, defaultUser, string(c.args[0]))
}

// authenticate changes who the session is. After a failure it remains who it was, as in Redis.
func (s *session) authenticate(ctx context.Context, user, password string) (err error) {
	g := s.gateway
	password = strings.TrimRight(password, "\r\n") // as read from a file; no valid one ends so
	switch {
	case g.logins != nil:
		err = s.presentToken(ctx, password) // a token names its principal, so user is not needed
	case user == defaultUser && (g.opts.Password == "" || sameSecret(password, g.opts.Password)):
		s.loggedIn(g.shared, func() {})
	default:
		err = errWrongPassword
	}
	if err != nil {
		g.warn("authentication failed", "from", s.conn.RemoteAddr(), "error", err)
	}
	return err
}

func (s *session) presentToken(ctx context.Context, token string) error {
	ctx, cancel := context.WithTimeout(ctx, s.gateway.opts.Cluster.Timeout)
	defer cancel()
	cluster, logout, err := s.gateway.logins.login(ctx, token, true)
	if errors.Is(err, client.ErrDenied) {
		return redisError("WRONGPASS the token is unknown, expired or revoked, or its principal has no role")
	}
	if err == nil {
		s.loggedIn(cluster, logout)
	}
	return err
}

// sameSecret compares in a time that depends on neither the content nor the length of want.
func sameSecret(got, want string) bool {
	a, b := sha256.Sum256([]byte(got)), sha256.Sum256([]byte(want))
	return subtle.ConstantTimeCompare(a[:], b[:]) == 1
}
