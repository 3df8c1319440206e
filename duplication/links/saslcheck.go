package links

import (
	"errors"
	"fmt"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// ValidateLogin checks k.SASL as Parse does. It is for stored settings, which may never have been
// in a file.
func (k Kafka) ValidateLogin() error {
	var c checker
	c.sasl("sasl", &k)
	var errs []error
	for _, e := range c.found {
		errs = append(errs, fmt.Errorf("%s: %s", e.Field, e.Problem))
	}
	return errors.Join(errs...)
}

func (c *checker) sasl(at string, k *Kafka) {
	s := k.SASL
	mechanisms := []string{string(Plain), string(ScramSHA256), string(ScramSHA512), string(GSSAPI), string(OAuthBearer)}
	if s == (SASL{}) || !c.oneOf(at+".mechanism", string(s.Mechanism), mechanisms...) {
		return
	}
	switch s.Mechanism {
	case GSSAPI:
		c.kerberos(at, s)
	case OAuthBearer:
		c.oauth(at, s)
		if !k.TLS.On() {
			c.add(at, "OAUTHBEARER sends the token unencrypted: it needs tls, with ca_file or system_roots: true")
		}
	default:
		c.onlyKeys(at, s, string(s.Mechanism), "user", "password")
		c.secret(at+".password", s.Password)
		if s.User == "" || !s.Password.Set() {
			c.add(at, "user and password are required; the password as {file: PATH} or {env: NAME}")
		} else if s.Mechanism == Plain && !k.TLS.On() {
			c.add(at, "PLAIN sends the password unencrypted: it needs tls, with ca_file or system_roots: true")
		}
	}
}

// onlyKeys complains about the keys that are set and that a kind of login would ignore.
func (c *checker) onlyKeys(at string, s SASL, login string, keys ...string) {
	for field, value := range reflect.ValueOf(s).Fields() {
		if key := field.Tag.Get("yaml"); key != "mechanism" && !value.IsZero() && !slices.Contains(keys, key) {
			c.add(at+"."+key, "is not used by %s, which takes %s: remove it", login, strings.Join(keys, ", "))
		}
	}
}

var principalForm = regexp.MustCompile(`^[^@/\s]+(/[^@/\s]+)*(@[^@\s]+)?$`)

func (c *checker) kerberos(at string, s SASL) {
	c.onlyKeys(at, s, "GSSAPI", "principal", "keytab_file", "krb5_conf_file", "service_name")
	if s.Principal == "" || s.KeytabFile == "" {
		c.add(at, "principal and keytab_file are required with GSSAPI")
	} else if !principalForm.MatchString(s.Principal) {
		c.add(at+".principal", "%q is not NAME@REALM or NAME/INSTANCE@REALM", s.Principal)
	}
	if strings.ContainsAny(s.ServiceName, "/@ ") {
		c.add(at+".service_name", "%q: write only the part of the brokers' principal before the slash, such as kafka", s.ServiceName)
	}
}

func (c *checker) oauth(at string, s SASL) {
	switch {
	case s.Token.Set():
		c.onlyKeys(at, s, "OAUTHBEARER with a token", "token", "extensions")
		c.secret(at+".token", s.Token)
	case s.TokenURL == "" || s.ClientID == "" || !s.ClientSecret.Set():
		c.add(at, "OAUTHBEARER needs either token, or token_url, client_id and client_secret; "+
			"a token or secret as {file: PATH} or {env: NAME}")
	default:
		c.onlyKeys(at, s, "OAUTHBEARER with a token_url",
			"token_url", "token_ca_file", "client_id", "client_secret", "scope", "extensions")
		c.secret(at+".client_secret", s.ClientSecret)
		c.tokenURL(at+".token_url", s.TokenURL)
	}
	if _, err := s.ExtensionList(); err != nil {
		c.add(at+".extensions", "%v", err)
	}
}

// tokenURL never quotes the address, because a refused one may contain a secret.
func (c *checker) tokenURL(at, address string) {
	switch u, err := url.Parse(address); {
	case err != nil || u.Scheme != "https" || u.Hostname() == "":
		c.add(at, "want https://HOST/PATH: the client secret is sent there")
	case u.User != nil || strings.ContainsAny(address, "?#"):
		c.add(at, "must have no user, password, query or fragment: use client_id, client_secret and scope")
	}
}
