package kafka

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/duplication/links"
)

// oauthLogin is OAUTHBEARER (RFC 7628), with a token that is read at each login or requested from a
// token endpoint.
type oauthLogin struct {
	links.SASL
	extensions []string
	issued     credential[string] // unused without TokenURL
}

func newOAuthLogin(s links.SASL) (_ login, err error) {
	l := &oauthLogin{SASL: s}
	l.issued.issue = tokenEndpoint{s}.request
	l.extensions, err = s.ExtensionList()
	return l, err
}

func (l *oauthLogin) name() links.Mechanism { return links.OAuthBearer }

func (l *oauthLogin) prepare(ctx context.Context, _ string) (dialogue, error) {
	token, err := l.token(ctx)
	if err != nil {
		return nil, err
	}
	return func(send sender) error {
		err := l.present(send, token)
		rejected := errors.Is(err, kafka.SASLAuthenticationFailed)
		if err == nil || rejected {
			l.issued.judged(!rejected)
		}
		if rejected {
			err = fmt.Errorf("%w; %s", err, l.advice(token))
		}
		return redact(err, token)
	}, nil
}

func (l *oauthLogin) present(send sender, token string) error {
	fields := append([]string{"n,,", "auth=Bearer " + token}, l.extensions...)
	reply, err := send([]byte(strings.Join(fields, "\x01") + "\x01\x01"))
	if err != nil || len(reply) == 0 {
		return err
	}
	// A reply is a rejection. The broker reports it as an error once we acknowledge it.
	_, err = send([]byte{1})
	return cmp.Or[error](err, kafka.SASLAuthenticationFailed)
}

// advice says what to do about a token that a broker rejected.
func (l *oauthLogin) advice(token string) string {
	if at, ok := jwtExpiry(token); ok && time.Now().After(at) {
		return fmt.Sprintf("the token from %s expired at %s: renew it", l.origin(), at.UTC().Format(time.RFC3339))
	}
	return fmt.Sprintf("check that the brokers accept the issuer, audience and scope of the token from %s", l.origin())
}

func (l *oauthLogin) origin() string { return cmp.Or(l.TokenURL, l.Token.File, "$"+l.Token.Env) }

// bearerForm is the syntax of a token in RFC 6750. Anything else could add fields to the message.
var bearerForm = regexp.MustCompile(`^[A-Za-z0-9._~+/-]+=*$`)

func (l *oauthLogin) token(ctx context.Context) (string, error) {
	if l.TokenURL != "" {
		return l.issued.get(ctx)
	}
	token, err := l.Token.Read()
	if err != nil {
		return "", fmt.Errorf("sasl.token: %w", err)
	}
	if token = strings.TrimSpace(strings.TrimPrefix(token, "\ufeff")); !bearerForm.MatchString(token) {
		return "", fmt.Errorf("%s is not a bearer token: store only the access token, without JSON, quotes or the word Bearer",
			l.origin())
	}
	return token, nil
}

// jwtExpiry returns the end of a token that is a JWT. It verifies nothing: brokers do that.
func jwtExpiry(token string) (time.Time, bool) {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return time.Time{}, false
	}
	var claims struct{ Exp float64 }
	text, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil || json.Unmarshal(text, &claims) != nil || claims.Exp <= 0 || claims.Exp > 1<<37 {
		return time.Time{}, false
	}
	return time.Unix(int64(claims.Exp), 0), true
}
