package kafka

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/types"
	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestTokenEndpoint(t *testing.T) {
	reply := func(status int, body string) links.SASL {
		return provider(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		})
	}
	good := reply(200, `{"access_token":"a.b.c","expires_in":3600}`)
	for name, c := range map[string]struct {
		sasl links.SASL
		want string // in the lifetime or the error
	}{
		"number":       {good, "1h0m0s"},
		"quoted":       {reply(200, `{"access_token":"abc","expires_in":"120"}`), "2m0s"},
		"no lifetime":  {reply(200, `{"access_token":"abc"}`), "1m0s"},
		"only in JWT":  {reply(200, `{"access_token":"a.eyJleHAiOjk5OTk5OTk5OTk5fQ.c"}`), "24h0m0s"},
		"wrong secret": {changed(good, func(s *links.SASL) { s.ClientSecret.File = testenv.TempFile(t, "file", "hunter2") }), "401, invalid_client: check"},
		"unknown CA":   {changed(good, func(s *links.SASL) { s.TokenCAFile = "" }), "set sasl.token_ca_file"},
		"redirect":     {reply(307, ""), "redirects are not followed"},
		"echo":         {reply(500, `{"error":"hunter2"}`), "HTTP status 500"},
		"login page":   {reply(200, "<html>hunter2"), "no valid access_token"},
		"extra field":  {reply(200, `{"access_token":"hunter2\u0001a=b"}`), "no valid access_token"},
		"huge":         {reply(200, `{"access_token":"`+strings.Repeat("a", maxTokenResponseBytes)+`"}`), "no valid access_token"},
	} {
		_, lifetime, err := tokenEndpoint{c.sasl}.request(t.Context())
		if got := fmt.Sprint(lifetime, err); !strings.Contains(got, c.want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %s, want %q and no secret", name, got, c.want)
		}
	}
}

// Stored settings come from the admin API, not always from a checked file.
func TestOpenRefusesToSendATokenUnencrypted(t *testing.T) {
	s := links.SASL{Mechanism: links.OAuthBearer, TokenURL: "http://idp.example", ClientID: "c", ClientSecret: links.Secret{Env: "S"}}
	_, err := Open(links.Kafka{Brokers: []string{"k:1"}, SASL: s}, "t")
	if text := fmt.Sprint(err); !strings.Contains(text, "want https://") || !strings.Contains(text, "it needs tls") {
		t.Errorf("got %v", err)
	}
}

func TestBrokerCannotEchoASecret(t *testing.T) {
	secret := links.Secret{File: testenv.TempFile(t, "file", "hunter2")}
	for _, s := range []links.SASL{{Mechanism: links.Plain, User: "u", Password: secret}, {Mechanism: links.OAuthBearer, Token: secret}} {
		l, err := mechanism(links.Kafka{TLS: links.TLS{SystemRoots: true}, SASL: s})
		if err != nil {
			t.Fatal(err)
		}
		talk, err := l.prepare(t.Context(), "broker")
		if err != nil {
			t.Fatal(err)
		}
		err = talk(func(message []byte) ([]byte, error) {
			return nil, codeError(int16(kafka.SASLAuthenticationFailed), "bad login "+string(message))
		})
		if !errors.Is(err, kafka.SASLAuthenticationFailed) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %q", s.Mechanism, err)
		}
	}
}

func FuzzTokenResponse(f *testing.F) {
	f.Add(200, []byte(`{"access_token":"a.eyJleHAiOjk5OTk5OTk5OTk5fQ.c"}`))
	f.Add(200, []byte(`{"access_token":"abc","expires_in":"1e30"}`))
	f.Add(401, []byte(`{"error":"invalid_client"}`))
	f.Fuzz(func(t *testing.T, status int, body []byte) {
		token, lifetime, err := parseTokenResponse(status, body)
		if err == nil && (token == "" || strings.ContainsAny(token, "\x01 \n") || lifetime < time.Second/2 || lifetime > maxLifetime) {
			t.Errorf("accepted %q for %v", token, lifetime)
		}
	})
}

func FuzzSecurityLayerOffer(f *testing.F) {
	key := types.EncryptionKey{KeyType: etypeID.AES128_CTS_HMAC_SHA1_96, KeyValue: make([]byte, 16)}
	signed := func(layers byte) []byte {
		token := gssapi.WrapToken{Flags: 1, EC: 12, Payload: []byte{layers, 1, 0, 0}}
		err := token.SetCheckSum(key, keyusage.GSSAPI_ACCEPTOR_SEAL)
		data, marshalErr := token.Marshal()
		if err != nil || marshalErr != nil {
			f.Fatal(err, marshalErr)
		}
		return data
	}
	valid := signed(noSecurityLayer)
	f.Add(valid)
	f.Add(signed(4))
	f.Add(append(bytes.Clone(valid[:len(valid)-1]), ^valid[len(valid)-1]))
	f.Fuzz(func(t *testing.T, offer []byte) {
		_, err := chooseNoLayer(offer, key)
		// The signature does not cover the rotation count in bytes 6 and 7.
		genuine := len(offer) == len(valid) && bytes.Equal(offer[:6], valid[:6]) && bytes.Equal(offer[8:], valid[8:])
		if (err == nil) != genuine {
			t.Errorf("%x: %v", offer, err)
		}
	})
}
