package kafka

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/duplication/links"
)

const (
	maxTokenResponseBytes = 1 << 20
	// unknownLifetime is assumed for a token that states none.
	unknownLifetime = time.Minute
)

// tokenEndpoint gets tokens with the client credentials grant (RFC 6749, section 4.4).
type tokenEndpoint struct{ links.SASL }

// request reads the client secret and the CAs, and asks for a token.
func (e tokenEndpoint) request(ctx context.Context) (token string, lifetime time.Duration, err error) {
	status, body, err := e.post(ctx)
	if err == nil {
		token, lifetime, err = parseTokenResponse(status, body)
	}
	if err != nil {
		return "", 0, fmt.Errorf("get a token for client %s from %s: %w", e.ClientID, e.TokenURL, err)
	}
	return token, lifetime, nil
}

func (e tokenEndpoint) post(ctx context.Context) (status int, body []byte, err error) {
	secret, err := e.ClientSecret.Read()
	if err != nil {
		return 0, nil, fmt.Errorf("sasl.client_secret: %w", err)
	}
	roots, err := links.TLS{CAFile: e.TokenCAFile, SystemRoots: e.TokenCAFile == ""}.Roots()
	if err != nil {
		return 0, nil, fmt.Errorf("sasl.token_ca_file: %w", err)
	}
	form := url.Values{"grant_type": {"client_credentials"}}
	if e.Scope != "" {
		form.Set("scope", e.Scope)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, e.TokenURL, strings.NewReader(form.Encode()))
	if err != nil {
		return 0, nil, err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Accept", "application/json")
	request.SetBasicAuth(url.QueryEscape(e.ClientID), url.QueryEscape(secret))
	// A bare transport follows no redirect, which would take the secret past a server's allow-list.
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true,
		TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
	}
	response, err := transport.RoundTrip(request)
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return 0, nil, fmt.Errorf("%w: check sasl.token_url, or set sasl.token_ca_file to the endpoint's CA", err)
	} else if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(io.LimitReader(response.Body, maxTokenResponseBytes))
	return response.StatusCode, body, err
}

// tokenRemedies are by the standard error codes. No other text of a response is ever shown, because
// it may repeat the secret or hold a token.
var tokenRemedies = map[string]string{
	"invalid_client":         "check client_id and client_secret, and that the client may use HTTP Basic authentication",
	"invalid_grant":          "check client_id and client_secret",
	"invalid_request":        "check whether the provider requires a scope",
	"invalid_scope":          "check scope",
	"unauthorized_client":    "check client_secret, and allow the client credentials grant for this client",
	"unsupported_grant_type": "enable the client credentials grant at the provider",
}

func parseTokenResponse(status int, body []byte) (token string, lifetime time.Duration, err error) {
	var r struct {
		AccessToken string      `json:"access_token"`
		ExpiresIn   json.Number `json:"expires_in"` // some providers quote it
		Error       string      `json:"error"`
	}
	invalid := json.Unmarshal(body, &r) != nil
	switch remedy := tokenRemedies[r.Error]; {
	case remedy != "":
		return "", 0, fmt.Errorf("HTTP status %d, %s: %s", status, r.Error, remedy)
	case status/100 == 3:
		return "", 0, fmt.Errorf("HTTP status %d: redirects are not followed; set token_url to the final address", status)
	case status != http.StatusOK:
		return "", 0, fmt.Errorf("HTTP status %d: check token_url and the provider's log", status)
	case invalid || !bearerForm.MatchString(r.AccessToken):
		return "", 0, errors.New("the response has no valid access_token: check that token_url is the token endpoint")
	}
	if seconds, err := r.ExpiresIn.Float64(); err == nil && seconds >= 1 {
		return r.AccessToken, time.Duration(min(seconds, maxLifetime.Seconds())) * time.Second, nil
	}
	if at, ok := jwtExpiry(r.AccessToken); ok && time.Until(at) >= time.Second {
		return r.AccessToken, min(time.Until(at), maxLifetime), nil
	}
	return r.AccessToken, unknownLifetime, nil
}
