package kafka

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// session is how long a login lasts at the hardened listener.
const session = 2 * time.Second

// hardened is a real broker with an authorizer, and its KDC.
type hardened struct {
	*services.Kafka
	kdc *services.KDC
}

func runHardened(t *testing.T) hardened {
	kdc := services.RunKDC(t, services.KafkaPrincipal, services.KafkaAdmin, "other/127.0.0.1")
	opts := services.KafkaOptions{Secure: true, Hardened: &services.HardenedKafka{KDC: kdc, Session: session}}
	return hardened{services.RunKafka(t, opts), kdc}
}

func (h hardened) with(s links.SASL) links.Kafka {
	return links.Kafka{Name: "hardened", Brokers: h.HardenedAddresses, TLS: links.TLS{CAFile: h.CAFile}, SASL: s}
}

func (h hardened) kerberos() links.SASL {
	return links.SASL{
		Mechanism: links.GSSAPI, Principal: services.KafkaAdmin + "@" + services.Realm,
		KeytabFile: h.kdc.Keytab, Krb5ConfFile: h.kdc.Config,
	}
}

// user logs in with a token that outlasts the test.
func (h hardened) user(t *testing.T, name string) links.Kafka {
	return h.with(bearer(t, h.Token(name, time.Now().Add(time.Hour))))
}

func bearer(t *testing.T, token string) links.SASL {
	return links.SASL{Mechanism: links.OAuthBearer, Token: links.Secret{File: testenv.TempFile(t, "file", token+"\r\n")}}
}

// clientSecret needs escaping in HTTP Basic authentication.
const clientSecret = "hunter2+/:%"

// provider starts a token endpoint that answers the client "pegasus", and returns its settings.
func provider(t *testing.T, answer http.HandlerFunc) links.SASL {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, escaped, _ := r.BasicAuth()
		secret, _ := url.QueryUnescape(escaped)
		if id != "pegasus" || secret != clientSecret {
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprintf(w, `{"error":"invalid_client","error_description":"bad secret %s"}`, secret)
		} else if r.PostFormValue("grant_type") != "client_credentials" || r.PostFormValue("scope") != "kafka links" {
			http.Error(w, `{"error":"invalid_request"}`, http.StatusBadRequest)
		} else {
			answer(w, r)
		}
	}))
	t.Cleanup(server.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	return links.SASL{
		Mechanism: links.OAuthBearer, TokenURL: server.URL + "/token", TokenCAFile: testenv.TempFile(t, "file", string(ca)),
		ClientID: "pegasus", ClientSecret: links.Secret{File: testenv.TempFile(t, "file", clientSecret)}, Scope: "kafka links",
	}
}

// connectOnce logs in on one new connection.
func connectOnce(ctx context.Context, k links.Kafka) error {
	client, err := Open(k, "t")
	if err != nil {
		return err
	}
	c, err := client.transport.connect(ctx, k.Brokers[0])
	if err == nil {
		c.close()
	}
	return err
}

func changed[T any](v T, change func(*T)) T { change(&v); return v }

// Each mechanism logs in. A failure says what to change, and shows no secret.
func mechanismsTest(t *testing.T, h hardened) {
	valid, expired := h.Token("u", time.Now().Add(time.Hour)), h.Token("u", time.Now().Add(-time.Hour))
	keys, err := os.ReadFile(h.kdc.Keytab)
	if err != nil {
		t.Fatal(err)
	}
	kerberos := func(change func(*links.SASL)) links.SASL { return changed(h.kerberos(), change) }
	password := func(m links.Mechanism, text string) links.SASL {
		return links.SASL{Mechanism: m, User: services.ScramUser, Password: links.Secret{File: testenv.TempFile(t, "file", text)}}
	}
	cutKeytab := testenv.TempFile(t, "file", string(keys[:20])+"hunter2")
	for name, c := range map[string]struct {
		sasl links.SASL
		want string // "" = success
	}{
		"keytab":            {h.kerberos(), ""},
		"default realm":     {kerberos(func(s *links.SASL) { s.Principal = services.KafkaAdmin }), ""},
		"with an instance":  {kerberos(func(s *links.SASL) { s.Principal = "other/127.0.0.1" }), ""},
		"unknown principal": {kerberos(func(s *links.SASL) { s.Principal = "nobody" }), "log in to Kerberos as nobody"},
		"unknown service":   {kerberos(func(s *links.SASL) { s.ServiceName = "none" }), "ticket for none/127.0.0.1@EXAMPLE.COM"},
		"another service":   {kerberos(func(s *links.SASL) { s.ServiceName = "other" }), "broker's principal is other/127.0.0.1"},
		"cut keytab":        {kerberos(func(s *links.SASL) { s.KeytabFile = cutKeytab }), "is not a keytab"},
		"no krb5.conf":      {kerberos(func(s *links.SASL) { s.Krb5ConfFile = cutKeytab + "x" }), "sasl.krb5_conf_file"},
		"token":             {bearer(t, valid), ""},
		"byte order mark":   {bearer(t, "\ufeff"+valid+" "), ""},
		"extensions":        {changed(bearer(t, valid), func(s *links.SASL) { s.Extensions = "cluster=a-1, pool=b" }), ""},
		"expired token":     {bearer(t, expired), "expired at"},
		"unsigned token":    {bearer(t, "hunter2"), "check that the brokers accept"},
		"token in JSON":     {bearer(t, `{"access_token":"hunter2"}`), "is not a bearer token"},
		"not offered":       {password(links.Plain, "hunter2"), "offers GSSAPI, OAUTHBEARER, SCRAM-SHA-512, not PLAIN"},
		"two lines":         {password(links.ScramSHA512, "hunter2\nhunter2"), "remove line breaks"},
	} {
		err := connectOnce(t.Context(), h.with(c.sasl))
		text := fmt.Sprint(err)
		t.Logf("%s: %s", name, text)
		if (err == nil) != (c.want == "") || !strings.Contains(text, c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
		if strings.Contains(text, "hunter2") || strings.Contains(text, "eyJ") { // the start of any JWT
			t.Errorf("%s: a secret is in %q", name, text)
		}
	}
	if _, lifetime, err := requestTicket(h.kerberos(), "127.0.0.1"); err != nil || lifetime < time.Hour || lifetime > 25*time.Hour {
		t.Errorf("a ticket for %v, want the KDC's limit of about a day: %v", lifetime, err)
	}
}

// rootsBrokerEnv makes the test binary connect to a broker with the system's CAs, and exit. Those
// are read once per process.
const rootsBrokerEnv = "PEGASUS_TEST_ROOTS_BROKER"

func connectWithSystemRoots(broker string) {
	fmt.Print(connectOnce(context.Background(), links.Kafka{Brokers: []string{broker}, TLS: links.TLS{SystemRoots: true}}))
}

func systemRootsTest(t *testing.T, h hardened) {
	for roots, want := range map[string]string{h.CAFile: "<nil>", testenv.TempFile(t, "file", ""): "unknown authority"} {
		child := exec.CommandContext(t.Context(), os.Args[0])
		child.Env = append(os.Environ(), rootsBrokerEnv+"="+h.SecureAddresses[0], "SSL_CERT_FILE="+roots)
		if out, err := child.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("with the roots in %s: got %s, %v; want %s", roots, out, err, want)
		}
	}
	both := changed(h.user(t, "u"), func(k *links.Kafka) { k.TLS.SystemRoots = true })
	if err := connectOnce(t.Context(), both); err != nil {
		t.Errorf("system_roots with ca_file: %v", err)
	}
}

// (K4) Sessions and tokens expire several times under load, and not one request fails.
func expiryTest(t *testing.T, h hardened) {
	const tokenLife = 4 * time.Second
	fresh := func() string { return h.Token(services.KafkaAdmin, time.Now().Add(tokenLife+time.Second)) }
	var all sync.WaitGroup // they mostly wait, so -parallel should not limit them
	defer all.Wait()
	for name, settings := range map[string]func(t *testing.T) (s links.SASL, eachRound func()){
		"scram": func(t *testing.T) (links.SASL, func()) {
			password := links.Secret{File: testenv.TempFile(t, "file", services.ScramPassword)}
			return links.SASL{Mechanism: links.ScramSHA512, User: services.ScramUser, Password: password}, func() {}
		},
		"gssapi": func(*testing.T) (links.SASL, func()) { return h.kerberos(), func() {} },
		"token-file": func(t *testing.T) (links.SASL, func()) {
			s := bearer(t, fresh())
			return s, func() {
				if err := os.Rename(testenv.TempFile(t, "file", fresh()), s.Token.File); err != nil {
					t.Fatal(err)
				}
			}
		},
		"token-url": func(t *testing.T) (links.SASL, func()) {
			var issued atomic.Int32
			began := time.Now()
			t.Cleanup(func() {
				if n := issued.Load(); n < 3 || n > 2+int32(time.Since(began)/(tokenLife/2)) {
					t.Errorf("%d tokens in %v, want one every %v", n, time.Since(began), tokenLife/2)
				}
			})
			return provider(t, func(w http.ResponseWriter, _ *http.Request) {
				issued.Add(1)
				fmt.Fprintf(w, `{"access_token":%q,"expires_in":%v}`, fresh(), tokenLife.Seconds())
			}), func() {}
		},
	} {
		all.Go(func() {
			t.Run(name, func(t *testing.T) {
				topic := "expiry-" + name
				h.createTopic(t, topic)
				s, eachRound := settings(t)
				crossExpiries(t, open(t, h.with(s), topic), eachRound)
			})
		})
	}
}

// createTopic makes a topic and waits until its first partition answers.
func (h hardened) createTopic(t *testing.T, topic string) {
	admin := open(t, links.Kafka{Brokers: h.Addresses}, topic)
	ensure(t, admin, spec())
	source := admin.Source(SourceOptions{Of: of(0)})
	waitFor(t, func() bool { _, _, err := source.bounds(t.Context()); return err == nil })
}

// crossExpiries writes and reads records for several sessions. It uses the sink's single attempts,
// because its retries would hide a closed connection.
func crossExpiries(t *testing.T, c *Client, eachRound func()) {
	sink, err := c.Sink(0, SinkOptions{})
	if err != nil {
		t.Fatal(err)
	}
	waitFor(t, func() bool { return sink.introduce(t.Context()) == nil })
	source := c.Source(SourceOptions{Of: of(0), After: at(0), MaxWait: 50 * time.Millisecond})
	for index, began := uint64(1), time.Now(); time.Since(began) < 3*session+session/2; index++ {
		eachRound()
		r := record(0, index, index-1, 100)
		data, err := sink.packer.encode([]message{{value: stream.Append(nil, &r)}}, time.Now())
		if err == nil {
			err = sink.request(t.Context(), &batch{data: data, count: 1})
		}
		if err != nil {
			t.Fatalf("write record %d after %v: %v", index, time.Since(began), err)
		}
		for _, want := range []int{1, 0} { // the second is a long poll
			got, err := source.Next(t.Context())
			if err != nil || len(got) != want || want == 1 && got[0].Index != index {
				t.Fatalf("read record %d after %v: got %d records, want %d: %v", index, time.Since(began), len(got), want, err)
			}
		}
	}
}
