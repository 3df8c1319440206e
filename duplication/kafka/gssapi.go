package kafka

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/spnego"
	"github.com/jcmturner/gokrb5/v8/types"
	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/duplication/links"
)

// kerberosLogin is GSSAPI (RFC 4752) with a keytab. Kafka uses no SASL security layer: only TLS
// protects the connection.
type kerberosLogin struct {
	links.SASL

	mu      sync.Mutex                     // guards tickets
	tickets map[string]*credential[ticket] // by the broker's host
}

func newKerberosLogin(s links.SASL) *kerberosLogin {
	return &kerberosLogin{SASL: s, tickets: map[string]*credential[ticket]{}}
}

func (l *kerberosLogin) name() links.Mechanism { return links.GSSAPI }

func (l *kerberosLogin) ticketFor(host string) *credential[ticket] {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tickets[host] == nil {
		l.tickets[host] = &credential[ticket]{
			issue: func(context.Context) (ticket, time.Duration, error) { return requestTicket(l.SASL, host) },
		}
	}
	return l.tickets[host]
}

func (l *kerberosLogin) prepare(ctx context.Context, host string) (dialogue, error) {
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	cached := l.ticketFor(host)
	t, err := cached.get(ctx)
	if err != nil {
		return nil, err
	}
	return func(send sender) error {
		err := t.present(send)
		rejected := errors.Is(err, kafka.SASLAuthenticationFailed)
		if err == nil || rejected {
			cached.judged(!rejected)
		}
		if rejected {
			return fmt.Errorf("%w; check that the broker's principal is %s/%s, and that the clocks agree", err, l.Service(), host)
		}
		return err
	}, nil
}

// present sends the ticket, and then answers the broker's offer of security layers.
func (t ticket) present(send sender) error {
	flags := []int{gssapi.ContextFlagInteg, gssapi.ContextFlagConf}
	token, err := spnego.NewKRB5TokenAPREQ(&client.Client{Credentials: t.owner}, t.ticket, t.key, flags, nil)
	if err != nil {
		return fmt.Errorf("make a Kerberos authenticator: %w", err)
	}
	message, err := token.Marshal()
	if err != nil {
		return fmt.Errorf("encode a Kerberos ticket: %w", err)
	}
	offer, err := send(message)
	if err != nil {
		return err
	}
	if message, err = chooseNoLayer(offer, t.key); err == nil {
		_, err = send(message)
	}
	return err
}

// noSecurityLayer is a bit of the first byte of an offer and of its answer.
const noSecurityLayer = 1

// chooseNoLayer verifies that the broker signed its offer with the session key, and signs the answer.
func chooseNoLayer(offer []byte, key types.EncryptionKey) ([]byte, error) {
	var wrapped gssapi.WrapToken
	if err := wrapped.Unmarshal(offer, true); err != nil {
		return nil, fmt.Errorf("read the broker's GSSAPI reply: %w; use AES keys for the broker's principal", err)
	}
	if ok, _ := wrapped.Verify(key, keyusage.GSSAPI_ACCEPTOR_SEAL); !ok { // its error has the right checksum
		return nil, errors.New("the broker's GSSAPI reply is not signed with the ticket's key: check the broker's address")
	}
	if len(wrapped.Payload) != 4 || wrapped.Payload[0]&noSecurityLayer == 0 {
		return nil, errors.New("the broker requires a SASL security layer, which is not supported: use TLS")
	}
	answer, err := gssapi.NewInitiatorWrapToken([]byte{noSecurityLayer, 0, 0, 0}, key)
	if err != nil {
		return nil, fmt.Errorf("sign the GSSAPI answer: %w", err)
	}
	return answer.Marshal()
}
